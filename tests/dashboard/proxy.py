"""The page works below a path of a reverse proxy, and asks for nothing outside that path."""

import http.client
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from .editing import holds
from .user import ROW, WRITE_TOKEN, User, create, go_to, write_tokens

PREFIX = "/tools/tidings"


def forwarder(upstream: str) -> type[BaseHTTPRequestHandler]:
    class Forwarder(BaseHTTPRequestHandler):
        def forward(self) -> None:
            if not self.path.startswith(f"{PREFIX}/"):
                self.send_error(404)
                return
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            headers = {**dict(self.headers.items()), "X-Forwarded-For": self.client_address[0]}
            connection = http.client.HTTPConnection(upstream, timeout=30)
            connection.request(self.command, self.path.removeprefix(PREFIX), body, headers)
            answer = connection.getresponse()
            self.send_response_only(answer.status)
            for name, value in answer.getheaders():
                if name.lower() != "transfer-encoding":
                    self.send_header(name, value)
            self.send_header("Connection", "close")
            self.end_headers()
            self.wfile.write(answer.read())
            connection.close()

        do_GET = do_PUT = do_DELETE = forward

    return Forwarder


def test(user: User) -> None:
    write_tokens(user.directory / "tokens")
    agent = user.agent("behind", "--http-tokens", str(user.directory / "tokens"))
    with ThreadingHTTPServer(("127.0.0.1", 0), forwarder(agent.http)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        tab = user.visit(f"127.0.0.1:{server.server_port}{PREFIX}", "/ui/", WRITE_TOKEN)
        tab.sees("One member is alive.", within="h1")
        go_to(tab, "KV")
        tab.click("main a", "New key")
        create(tab, "motto", "hello")
        tab.sees("Every member has the last write.")
        tab.reload()
        holds(tab, "hello")

        go_to(tab, "Members")
        tab.fill("#search", "behind")
        tab.until("the search is in the URL", lambda: tab.url() == "/#/members?search=behind")
        tab.sees("behind alive", within=ROW)
        # Commands take no path, so the proxy's address would lead them astray.
        tab.sees("--http-addr AGENT", within=".command")
        tab.finish("status of 403")
        server.shutdown()
