import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';

import { expect, it, onTestFinished } from 'vitest';

import { CONFIRM_AFTER, encodeFrame, KIND, Transit } from '#runtime/tunnel/frames.ts';
import { TunnelEnd } from '#runtime/tunnel/tunnel-end.ts';
import { LocalPorts } from '#sdk/client/publish/local-ports.ts';
import { parsePortMapping } from '#sdk/client/publish/port-mapping.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';

const dial = (port: number) => connect({ host: '127.0.0.1', port, allowHalfOpen: true });
const echo = (socket: Socket) => void socket.pipe(socket);

/** Both ends of a tunnel to a server on this machine. */
async function tunnelTo(serve: (socket: Socket) => void) {
  const server = createServer({ allowHalfOpen: true }, (socket) => serve(socket.on('error', () => {})));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const wire = { losesNext: false, toClient: 0 };
  const client: TunnelEnd = new TunnelEnd({ send: (frame) => void setImmediate(() => agent.receive(frame)) });
  const agent = new TunnelEnd({
    send(frame) {
      wire.toClient += frame.length;
      if (!wire.losesNext) setImmediate(() => client.receive(frame));
      wire.losesNext = false;
    },
    connect: async (wanted) => dial(wanted),
  });
  // The server has the same number, so this also takes another free port.
  const local = await LocalPorts.listen([{ port }]);
  local.use(client);
  onTestFinished(() => [client, agent, local, server].forEach((each) => each.close()));
  return { open: () => dial(local.ports[0]?.local ?? 0), wire, client, port };
}

it('carries many connections whole, and each direction ends on its own', async () => {
  const { open } = await tunnelTo(echo);
  const sent = [0, 1, 65_536, 65_537, 3_000_000, ...Array.from({ length: 100 }, (_, n) => n * 997)].map((size) => seededBytes(size, size));
  const received = await Promise.all(sent.map((bytes) => buffer(open().end(bytes))));
  expect(received.filter((bytes, n) => !bytes.equals(sent[n] ?? expect.fail()))).toHaveLength(0);
});

it('stops a writer whose reader has stopped, and delays no other connection', async () => {
  const large = Buffer.alloc(64e6);
  const { open, wire } = await tunnelTo((socket) => socket.end(large));
  const stopped = open();
  await once(stopped, 'readable');
  expect((await buffer(open())).length).toBe(large.length);
  expect(wire.toClient).toBeLessThan(1.3 * large.length);
  expect((await buffer(stopped)).length).toBe(large.length);
});

it('resets its connections after a lost frame, so that no stream has a gap', async () => {
  const { open, wire, client } = await tunnelTo(echo);
  const socket = open();
  socket.write('first');
  await once(socket, 'data');
  wire.losesNext = true;
  await expect(buffer(socket.end('second'))).rejects.toMatchObject({ code: 'ECONNRESET' });
  expect(client.isClosed).toBe(true);
});

it('opens no connection towards the client', async () => {
  let accepted = 0;
  const { open, wire, client, port } = await tunnelTo((socket) => socket.end(String((accepted += 1))));
  client.receive(encodeFrame({ kind: KIND.open, connection: 7, value: port }, 0));
  // That frame has taken the number of the agent's first one.
  wire.losesNext = true;
  client.ping();
  expect(String(await buffer(open()))).toBe('1');
});

it('refuses frames beyond the window, and a confirmation of more than was sent', () => {
  const transit = new Transit();
  expect(Array.from({ length: 200 }, () => transit.admit('client', { kind: KIND.ping })).indexOf(false)).toBe(128);
  expect(transit.admit('client', { kind: KIND.arrived, value: CONFIRM_AFTER })).toBe(false);
});

it('parses ports, and names a local one that is in use', async () => {
  expect(['8888', '9000:80', '0:80'].map(parsePortMapping)).toEqual([{ port: 8888 }, { local: 9000, port: 80 }, { local: 0, port: 80 }]);
  for (const text of ['', '0', '65536', '70000:80', '0.0.0.0:80:80', '80/udp']) expect(() => parsePortMapping(text)).toThrow('not a port');
  const { port } = await tunnelTo(echo);
  await expect(LocalPorts.listen([{ port: 80, local: port }])).rejects.toThrow('is in use');
});
