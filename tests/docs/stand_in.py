"""Stands in for `gridaccord` and `python` on a page. `forking.py` runs the real command."""

import marshal
import os
import signal
import socket
import sys


def main() -> int:
    folder, name = os.path.split(sys.argv[0])
    if name == "python" and sys.argv[1].startswith("-") and sys.argv[1] not in ("-", "-c", "-m"):
        os.execv(sys.executable, [sys.executable, *sys.argv[1:]])
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as connection:
        connection.connect(f"{folder}/socket")
        request = marshal.dumps((sys.argv, os.getcwd(), dict(os.environ), os.umask(0)))
        socket.send_fds(connection, [request], [0, 1, 2])
        for passed_on in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            signal.signal(passed_on, lambda number, _: connection.send(bytes([number])))
        return connection.recv(1)[0]


if __name__ == "__main__":
    sys.exit(main())
