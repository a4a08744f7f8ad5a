"""A DNS server for the containers' network. It knows the names in `records`, and denies all others."""

import socket
import struct
import threading

_HEADER_BYTES = 12
_TYPE_A = 1
_NO_ERROR, _NO_SUCH_NAME = 0x8580, 0x8583


class Dns:
    def __init__(self, address):
        self.records = {}
        self.denied = set()
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.bind((address, 53))
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self):
        while True:
            query, sender = self._socket.recvfrom(512)
            self._socket.sendto(self._answer(query), sender)

    def _answer(self, query):
        labels, at = [], _HEADER_BYTES
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode().lower())
            at += 1 + length
        name, (kind,) = ".".join(labels), struct.unpack_from("!H", query, at + 1)
        address, record = self.records.get(name), b""
        if address is None:
            self.denied.add(name)
        elif kind == _TYPE_A:
            # The name is a pointer to the question's.
            record = struct.pack("!HHHIH", 0xC000 | _HEADER_BYTES, _TYPE_A, 1, 0, 4) + socket.inet_aton(address)
        header = struct.pack("!HHHHH", _NO_ERROR if address else _NO_SUCH_NAME, 1, bool(record), 0, 0)
        return query[:2] + header + query[_HEADER_BYTES : at + 5] + record
