#!/usr/bin/env python3
"""Both ends of DNS for the tests on hosts.

dns.py resolver ADDRESS                  knows no name, and prints each question. Names that begin with `slow` take 0.2 s.
                                         It closes a TCP connection after the first answer
dns.py flood RESOLVER COUNT              asks for slow names, 1,000 a second, and prints the number of answers
dns.py closed RESOLVER                   asks over TCP, and prints whether the connection is closed after the answer
dns.py steady RESOLVER FILE NAME...      asks for the names over UDP and TCP until FILE exists, each time only once.
                                         Prints the number of questions, of those without an address, and the longest wait in ms
"""
import contextlib
import itertools
import os
import queue
import socket
import struct
import sys
import threading
import time


def question(name, number=1):
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    return struct.pack("!6H", number, 0x100, 1, 0, 0, 0) + labels + b"\0\0\1\0\1"


def framed(message):
    return struct.pack("!H", len(message)) + message


def read_frame(stream):
    length = stream.recv(2, socket.MSG_WAITALL)
    return stream.recv(int.from_bytes(length, "big"), socket.MSG_WAITALL) if length else b""


def resolver(address):
    def answer(message):
        name = message[13:message.index(0, 13)]
        print("".join(chr(byte) if byte > 32 else "." for byte in name), flush=True)
        return message[:2] + b"\x81\x83" + message[4:]

    def over_tcp():
        listener = socket.create_server((address, 53))
        while True:
            with listener.accept()[0] as stream:
                stream.sendall(framed(answer(read_frame(stream))))

    def send_late():
        while True:
            due, message, client = late.get()
            time.sleep(max(0, due - time.monotonic()))
            udp.sendto(message, client)

    udp, late = datagrams(), queue.Queue()
    udp.bind((address, 53))
    for work in over_tcp, send_late:
        threading.Thread(target=work, daemon=True).start()
    while True:
        message, client = udp.recvfrom(4096)
        if message[13:17] == b"slow":
            late.put((time.monotonic() + 0.2, answer(message), client))
        else:
            udp.sendto(answer(message), client)


def datagrams():
    """A socket with space for all messages of a test, so that a busy machine loses none."""
    udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    udp.setsockopt(socket.SOL_SOCKET, 33, 8 << 20)  # SO_RCVBUFFORCE
    return udp


def flood(address, count):
    udp, answered = datagrams(), set()
    udp.connect((address, 53))
    for number in range(int(count)):
        udp.send(question(f"slow{number}.test", number))
        time.sleep(0.0009)
    udp.settimeout(10)
    with contextlib.suppress(TimeoutError):
        while len(answered) < int(count):
            answer = udp.recv(512)
            if answer[3] & 15 == 3:
                answered.add(answer[:2])
    print(len(answered))


def closed(address):
    with socket.create_connection((address, 53), timeout=10) as stream:
        stream.sendall(framed(question("once.test")))
        assert read_frame(stream)
        print("open" if read_frame(stream) else "closed")


def has_address(address, name, kind):
    try:
        with socket.socket(socket.AF_INET, kind) as client:
            client.settimeout(5)
            client.connect((address, 53))
            is_stream = kind == socket.SOCK_STREAM
            client.sendall(framed(question(name)) if is_stream else question(name))
            answer = read_frame(client) if is_stream else client.recv(512)
            return len(answer) > 12 and answer[7] > 0
    except OSError:
        return False


def steady(address, file, *names):
    results = []

    def ask(name, kind):
        while not os.path.exists(file):
            began = time.monotonic()
            results.append((has_address(address, name, kind), time.monotonic() - began))
            if not results[-1][0]:
                print(f"no address of {name} over {kind.name} after {results[-1][1]:.2f} s", file=sys.stderr)
            time.sleep(0.02)

    kinds = socket.SOCK_DGRAM, socket.SOCK_STREAM
    clients = [threading.Thread(target=ask, args=it) for it in itertools.product(names, kinds)]
    for client in clients:
        client.start()
    for client in clients:
        client.join()
    print(len(results), sum(not found for found, _ in results), round(max(took for _, took in results) * 1000))


{"resolver": resolver, "flood": flood, "closed": closed, "steady": steady}[sys.argv[1]](*sys.argv[2:])
