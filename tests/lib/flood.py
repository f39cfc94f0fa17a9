"""Keeps a hundred connections open to port 6442 of each address: most are silent, some send a byte every 1.5 s."""

import socket
import sys
import time

connections = {}
while True:
    for address in sys.argv[1:]:
        for n in range(100):
            connection = connections.get((address, n))
            try:
                if connection is None:
                    connection = socket.create_connection((address, 6442), timeout=0.2)
                    connection.settimeout(0)
                    connections[address, n] = connection
                    connection.send(b"\x16")
                elif n % 10 == 0:
                    connection.send(b"\x03")
                # An empty answer is the end of the connection.
                if connection.recv(1) == b"":
                    del connections[address, n]
            except BlockingIOError:
                pass
            except OSError:
                connections.pop((address, n), None)
                # Nobody is there; the others are flooded meanwhile.
                break
    time.sleep(1.5)
