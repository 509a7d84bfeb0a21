import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { diskFile } from '#runtime/files/disk-file.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { ObjectSource } from '#sdk/client/grid-client.ts';
import { cutFile, uploadParts } from '#sdk/client/upload-parts.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('a file that is larger than an object is uploaded in parts that reassemble to the file', async () => {
  const file = path.join(await temporaryFolder('parts'), 'large.gguf');
  const bytes = Buffer.from('0123456789');
  await writeFile(file, bytes);
  const whole = { sha256: sha256Hex(bytes), size: 10 };
  expect(await cutFile(diskFile(file, 10), { most: 10, partBytes: 4 })).toEqual({ file: whole, parts: [whole] });
  const cut = await cutFile(diskFile(file, 10), { most: 9, partBytes: 4 });
  expect(cut.file).toEqual(whole);
  const sent: string[] = [];
  const reported: number[] = [];
  const client = {
    async upload(ref: { sha256: string; size: number }, source: ObjectSource) {
      if (!('open' in source)) throw new Error('a part is no whole file');
      const parts: Uint8Array[] = [];
      for await (const chunk of source.open()) parts.push(chunk);
      const part = Buffer.concat(parts);
      expect(ref).toEqual({ sha256: sha256Hex(part), size: part.length });
      sent.push(part.toString());
      return true;
    },
  };
  await uploadParts(client, diskFile(file, 10), cut, (total) => reported.push(total));
  expect([sent, reported]).toEqual([
    ['0123', '4567', '89'],
    [4, 8, 10],
  ]);
});
