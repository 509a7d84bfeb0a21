import { expect, it } from 'vitest';

import { KeptStream, KeptStreams } from '#gateway/inference/kept-streams.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

const MIB = 1024 ** 2;
const eventOf = (bytes: number): string => `data: ${'x'.repeat(bytes)}\n\n`;

function keep(streams: KeptStreams, id: string): KeptStream {
  const stream = streams.keep(id, 'key', { keepMs: 1_000, choices: 1 });
  if (stream === null) throw new Error('it is not kept');
  return stream;
}

it('waits for a stream that an agent of a lost coordinator may bring, regardless of its own uptime', async () => {
  const host = virtualHost(1);
  const streams = new KeptStreams(host);
  await host.advance(3_600_000);
  const [found, strange, none] = [streams.awaited('a', 'key'), streams.awaited('a', 'other'), streams.awaited('b', 'key')];
  await host.advance(3_000);
  const brought = streams.keep('a', 'key', { keepMs: 1_000, choices: 1 });
  expect(await found).toBe(brought);
  expect(await strange).toBeNull();
  const late = streams.awaited('b', 'key');
  await host.advance(7_000);
  expect(await none).toBeNull();
  streams.close();
  expect(await late).toBeNull();
  expect(host.pendingTimers).toBe(0);
});

it('resumes each choice, even if they interleave differently than before the disconnection', () => {
  const write = (order: string): { readonly stream: KeptStream; readonly events: string[] } => {
    const stream = new KeptStream('s', 'key', { keepMs: 1_000, choices: 2 });
    const output = [0, 0];
    const events = Array.from(order, (letter) => {
      if (letter === '.') return stream.append('data: end\n\n');
      const choice = letter === 'a' ? 0 : 1;
      output[choice] = (output[choice] ?? 0) + 1;
      return stream.append(`data: ${letter}${output[choice]}\n\n`, choice);
    });
    return { stream, events };
  };
  const first = write('aabab');
  expect(first.events.map((event) => /^id: s:(\S+)/.exec(event)?.[1])).toEqual(['1.0.0', '2.0.0', '2.1.0', '3.1.0', '3.2.0']);
  // Disconnected after a3 and b1.
  const received: string[] = [];
  const { stream } = write('bbb');
  stream.listen([3, 1, 0], {
    event: (text) => received.push(...Array.from(text.matchAll(/id: s:(\S+)\ndata: (\w+)/g), ([, place, data]) => `${place} ${data}`)),
    ended() {},
  });
  for (const n of [1, 2, 3, 4]) stream.append(`data: a${n}\n\n`, 0);
  stream.append('data: end\n\n');
  // Each id encodes what the client has seen so far, and it would resume from there after another disconnection.
  expect(received).toEqual(['3.2.0 b2', '3.3.0 b3', '4.3.0 a4', '4.3.1 end']);
});

it('a completion longer than the retention limit is not cancelled while its client reads', async () => {
  const host = virtualHost(1);
  const streams = new KeptStreams(host);
  const stream = keep(streams, 'a');
  let cancelled = false;
  stream.cancelGenerations = () => void (cancelled = true);
  const received: string[] = [];
  const leave = stream.listen([], { event: (text) => void received.push(text), ended() {} });
  for (let n = 0; n < 9; n++) stream.append(eventOf(MIB));
  expect(cancelled).toBe(false);
  expect(await streams.awaited('a', 'key')).toBeNull();
  streams.detached('a');
  stream.append('data: more\n\n');
  expect(received.at(-1)).toBe('id: a:10\ndata: more\n\n');
  expect(cancelled).toBe(false);
  // No reader is left, and none can resume.
  leave();
  expect(cancelled).toBe(true);
  expect(host.pendingTimers).toBe(0);
});

it('retained streams have a total memory limit', async () => {
  const host = virtualHost(1);
  const streams = new KeptStreams(host);
  const all = Array.from({ length: 80 }, (_, n) => keep(streams, `s${n}`));
  const long = eventOf(7 * MIB);
  for (const stream of all) stream.append(long);
  expect(all.filter(({ dropped }) => !dropped)).toHaveLength(73);
  expect(streams.keep('late', 'key', { keepMs: 1_000, choices: 1 })).toBeNull();
  for (const stream of all) stream.end();
  await host.advance(1_000);
  keep(streams, 'late').append(long);
  expect(streams.find('late', 'key')?.dropped).toBe(false);
});
