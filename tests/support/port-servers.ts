/** A command whose `port` echoes, whose next one sends without end, and whose third reads and discards. It ends on the bytes `exit`. */
export function portServers(port: number): string[] {
  const script = `
import os, socket, sys, threading
def echo(c):
    while data := c.recv(1 << 16):
        c.sendall(data)
        if data == b'exit': os._exit(0)
def source(c):
    block = bytes(1 << 16)
    while True: c.sendall(block)
def sink(c):
    while c.recv(1 << 16): pass
def serve(handle, c):
    with c:
        c.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try: handle(c)
        except OSError: pass
def accept(handle, server):
    while True: threading.Thread(target=serve, args=(handle, server.accept()[0])).start()
for n, handle in enumerate([echo, source, sink]):
    threading.Thread(target=accept, args=(handle, socket.create_server(('127.0.0.1', ${port} + n)))).start()
print('started', file=sys.stderr, flush=True)
threading.Event().wait()
`;
  return ['python3', '-c', script];
}
