import { expect, it } from 'vitest';

import { readPipedSecret } from '#bin/terminal/read-piped-secret.ts';
import { MAX_SECRET_BYTES } from '#contract/api/secrets.ts';

it.each([
  ['echo', Buffer.from(' pä ss\n')],
  ['Notepad', Buffer.from('\uFEFF pä ss\r\n')],
  ['PowerShell', Buffer.from('\uFEFF pä ss\r\n', 'utf16le')],
])('reads a secret as %s writes it', async (_writer, bytes) => {
  expect(await readPipedSecret([bytes.subarray(0, 1), bytes.subarray(1)])).toBe(' pä ss');
});

it('refuses binary data and a value past the limit', async () => {
  await expect(readPipedSecret([Buffer.of(0x41, 0xc3, 0x28, 0x41)])).rejects.toThrow('not UTF-8');
  await expect(readPipedSecret([Buffer.alloc(MAX_SECRET_BYTES + 1, 'a')])).rejects.toThrow(`exceeds ${MAX_SECRET_BYTES} bytes`);
  expect(await readPipedSecret([Buffer.alloc(MAX_SECRET_BYTES, 'a'), Buffer.from('\r\n')])).toHaveLength(MAX_SECRET_BYTES);
});
