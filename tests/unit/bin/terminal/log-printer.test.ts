import { Writable } from 'node:stream';

import { expect, it } from 'vitest';

import { LogPrinter, writeTo } from '#bin/terminal/log-printer.ts';

async function printed(
  labelled: boolean,
  isTTY: boolean,
  entries: [shard: number, offset: number, bytes: Buffer | string][],
): Promise<Buffer> {
  const chunks: Buffer[] = [];
  const output = Object.assign(new Writable({ write: (chunk: Buffer, _encoding, done) => done(void chunks.push(chunk)) }), { isTTY });
  const printer = new LogPrinter({ labelled, inOrder: false, output, notes: output });
  for (const [shard, offset, bytes] of entries) {
    await printer.print({
      shard,
      attempt: shard + 1,
      device: 'desk',
      stream: 'stdout',
      offset,
      base64: Buffer.from(bytes).toString('base64'),
    });
  }
  await printer.end();
  return Buffer.concat(chunks);
}

it('passes the bytes of one shard to a file unchanged', async () => {
  const bytes = Buffer.of(0xff, 0x1b, 0, 13, 10);
  expect(await printed(false, false, [[0, 0, bytes]])).toEqual(bytes);
});

it('keeps the lines and characters of interleaved shards whole, and marks a gap', async () => {
  const text = Buffer.from('größe\n');
  const output = await printed(true, false, [
    [0, 0, text.subarray(0, 3)],
    [1, 0, 'one\n'],
    [0, 3, text.subarray(3)],
    [1, 104, 'end'],
  ]);
  expect(output.toString()).toBe('[1] one\n[0] größe\n[1] \n[1] [… 100 bytes omitted …]\n[1] end\n');
});

it('lets colours reach a terminal, and no other control sequence', async () => {
  const output = await printed(false, true, [[0, 0, '\x1b[31mred\x1b[0m\r\x1b]52;c;eA==\x07\n']]);
  expect(output.toString()).toBe('\x1b[31mred\x1b[0m\r\ufffd]52;c;eA==\ufffd\n');
});

it('stops waiting for a reader that reads nothing when it is interrupted', async () => {
  const interrupt = new AbortController();
  const written = writeTo(new Writable({ highWaterMark: 1, write() {} }), 'more than fits', interrupt.signal);
  interrupt.abort(new Error('interrupted'));
  await expect(written).rejects.toThrow('interrupted');
});
