"""The servers that the agents themselves ask: a target of health checks, and a recursor."""

import http.server
import socketserver
import struct
import threading

from tests.harness import free_port


class Backend(http.server.BaseHTTPRequestHandler):
    """Answers /429 with the status 429."""

    wbufsize = -1  # one write for the whole answer, as a check may hang up after the head

    def do_GET(self) -> None:
        self.send_response(int(self.path[1:]))
        self.end_headers()
        self.wfile.write(b"hello")

    def log_message(self, format: str, *args: object) -> None:
        pass


class Recursor(socketserver.DatagramRequestHandler):
    """Gives every name the address 192.0.2.7, and no other records."""

    def handle(self) -> None:
        query = self.rfile.read()
        question = query[12 : query.index(0, 12) + 5]
        wants_address = question.endswith(struct.pack(">HH", 1, 1))
        address = struct.pack(">3HIH4B", 0xC00C, 1, 1, 60, 4, 192, 0, 2, 7)
        header = query[:2] + struct.pack(">5H", 0x8180, 1, wants_address, 0, 0)
        self.wfile.write(header + question + (address if wants_address else b""))


def start() -> dict[str, str]:
    """Runs the servers until the program ends, and returns the variables that name their ports."""
    backend = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Backend)
    recursor = socketserver.UDPServer(("127.0.0.1", free_port()), Recursor)
    for server in [backend, recursor]:
        threading.Thread(target=server.serve_forever, daemon=True).start()
    ports = {"$OPEN": backend.server_address[1], "$RECURSOR": recursor.server_address[1]}
    return {name: str(port) for name, port in (ports | {"$CLOSED": free_port()}).items()}
