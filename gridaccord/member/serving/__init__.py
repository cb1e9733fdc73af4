"""Serves an ASGI application over HTTP or HTTPS, with uvicorn.

replies  makes replies with JSON
limits  bounds the size of requests, the time that they take to arrive, and the number of connections
tls     HTTPS with a certificate that can be renewed while the server runs
server  listens on an address, and runs the application
"""
