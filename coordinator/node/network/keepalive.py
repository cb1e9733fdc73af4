"""The gRPC options with which nodes and clients notice a silent connection.

A machine that freezes or loses its link closes no connection. Only an unanswered ping reveals it.
"""

_PING_EVERY_MS, _ANSWER_MS = 3_000, 4_000
KEEPALIVE = (
    ("grpc.keepalive_time_ms", _PING_EVERY_MS),
    ("grpc.keepalive_timeout_ms", _ANSWER_MS),
    # Without this option, gRPC waits a minute for the answer, whatever the option above says.
    ("grpc.http2.ping_timeout_ms", _ANSWER_MS),
    ("grpc.http2.max_pings_without_data", 0),
)
