"""An S3 bucket in memory, which serves only those who have its key id. tests/recovery/backup has a real server."""

import hashlib
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

URL = "s3://backups/ledger"
_KEY_ID = "install-test"


class Bucket(ThreadingHTTPServer):
    def __init__(self, address: str) -> None:
        super().__init__((address, 0), _Handler)
        self.objects: dict[str, bytes] = {}
        endpoint = f"http://{address}:{self.server_port}"
        self.variables = {"AWS_ENDPOINT_URL": endpoint, "AWS_ACCESS_KEY_ID": _KEY_ID, "AWS_SECRET_ACCESS_KEY": "made-up"}
        threading.Thread(target=self.serve_forever, daemon=True).start()


class _Handler(BaseHTTPRequestHandler):
    server: Bucket

    def _serve(self) -> None:
        url, objects = urlsplit(self.path), self.server.objects
        name, body = url.path.removeprefix("/backups/"), self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if f"Credential={_KEY_ID}/" not in self.headers.get("Authorization", ""):
            self._reply(403)
        elif "list-type" in url.query:
            self._list(parse_qs(url.query))
        elif "If-None-Match" in self.headers and name in objects:
            self._reply(412)
        elif self.command == "PUT":
            objects[name] = body
            self._reply(200, version=body)
        elif self.command == "DELETE":
            objects.pop(name, None)
            self._reply(204)
        elif name not in objects:
            self._reply(404)
        else:
            # Every object here is smaller than the first range that the doctor asks for.
            self._reply(206 if "Range" in self.headers else 200, objects[name], version=objects[name])

    do_GET = do_HEAD = do_PUT = do_DELETE = _serve

    def _list(self, query: dict[str, list[str]]) -> None:
        [prefix] = query["prefix"]
        found = {name: body for name, body in sorted(self.server.objects.items()) if name.startswith(prefix)}
        nested = {name for name in found if "delimiter" in query and "/" in name.removeprefix(prefix)}
        folders = sorted({name.removeprefix(prefix).partition("/")[0] for name in nested})
        items = "".join(
            f"<Contents><Key>{name}</Key><Size>{len(body)}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            for name, body in found.items()
            if name not in nested
        )
        items += "".join(f"<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>" for folder in folders)
        self._reply(200, f"<ListBucketResult>{items}</ListBucketResult>".encode())

    def _reply(self, status: int, body: bytes = b"", version: bytes = b"") -> None:
        self.send_response(status)
        self.send_header("ETag", f'"{hashlib.sha256(version).hexdigest()}"')
        self.send_header("Content-Length", str(len(body)))
        if status == 206:
            self.send_header("Content-Range", f"bytes 0-{len(body) - 1}/{len(body)}")
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        """Keeps the requests out of the suite's output."""
