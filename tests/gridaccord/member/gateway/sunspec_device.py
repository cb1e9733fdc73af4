"""A Modbus TCP device for tests. SunSpec's own library lays out its registers, and its client reads them back."""

import struct
from contextlib import contextmanager
from socketserver import StreamRequestHandler, TCPServer
from threading import Thread

from sunspec2.device import Model
from sunspec2.modbus.client import SunSpecModbusClientDeviceTCP


class Device(TCPServer):
    """Serves one connection at a time, as many inverters do. Points that are not given are "not implemented"."""

    def __init__(self, models, base):
        super().__init__(("127.0.0.1", 0), _Connection)
        self.base, self.address = base, f"127.0.0.1:{self.server_address[1]}"
        self.closes_at_write = False
        self.read_only = set()
        self.ignored = set()
        self.after_write = lambda: None
        self.functions = {3, 6, 16}
        self.load(*models)

    def load(self, *models):
        self.memory = bytearray(b"SunS")
        self.addresses = {}
        for points in ({"ID": 1}, *models):
            model = Model(points["ID"], data=points)
            start = self.base + len(self.memory) // 2
            self.addresses |= {(points["ID"], name): start + point.offset for name, point in model.points.items()}
            body = model.get_mb()[4:]
            self.memory += struct.pack(">HH", points["ID"], len(body) // 2) + body
        self.memory += b"\xff\xff\0\0"

    def points(self, model, *names):
        client = SunSpecModbusClientDeviceTCP(1, *self.server_address, timeout=20)
        client.scan()
        client.disconnect()
        return [client.models[model][0].points[name].cvalue for name in names]

    def answer(self, request):
        function, address, count = struct.unpack_from(">BHH", request)
        if function not in self.functions:
            return bytes([function | 0x80, 1])
        start = 2 * (address - self.base)
        end = start + 2 * (1 if function == 6 else count)
        if start < 0 or end > min(len(self.memory), start + 250) or (function != 3 and address in self.read_only):
            return bytes([function | 0x80, 2])
        if function == 3:
            return bytes([function, end - start]) + self.memory[start:end]
        if address not in self.ignored:
            self.memory[start:end] = request[start - end :]
            self.after_write()
        return request[:5]


class _Connection(StreamRequestHandler):
    def handle(self):
        while header := self.rfile.read(7):
            number, _, length, unit = struct.unpack(">HHHB", header)
            request = self.rfile.read(length - 1)
            if request[0] != 3 and self.server.closes_at_write:
                self.server.closes_at_write = False
                return
            reply = self.server.answer(request)
            self.wfile.write(struct.pack(">HHHB", number, 0, len(reply) + 1, unit) + reply)


@contextmanager
def device(*models, base=40_000):
    with Device(models, base) as server:
        Thread(target=server.serve_forever, args=(0.005,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
