import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import type { DriverCheckpoints, DriverResult } from '#agent/drivers/driver.ts';
import { createWasmDriver } from '#agent/drivers/wasm/wasm-driver.ts';
import { bareProcess } from '#agent/sandbox/sandbox.ts';
import { realHost } from '#runtime/host.ts';
import { buildModule, I32, i32, store, WASI, writeOut } from '#tests/support/module-builder.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** With their page numbers the pages exceed 2^31 bytes, which no single system call transfers. */
const MEMORY_MIB = 2049;
const PAGES = MEMORY_MIB * 16;
const LAST_PAGE = ((PAGES - 1) * 65_536) | 0;
const COUNTER = 4;
const NEXT_COUNT = [...i32(COUNTER), 0x28, 2, 0, ...i32(1), 0x6a];
const GROW = [...i32(PAGES - 1), 0x40, 0, 0x1a];
const NEXT_PAGE = [0x20, 0, ...i32(1), 0x6a, 0x22, 0, ...i32(PAGES), 0x47, 0x0d, 0];
const MARK_EACH_PAGE = [0x03, 0x40, 0x20, 0, ...i32(16), 0x74, ...i32(7), 0x3a, 0, 0, ...NEXT_PAGE, 0x0b];
const NOTHING = { parameters: [], results: [], body: [] };

/** Puts a byte into each page; then each of three steps writes the one of the last page. */
const WIDE = buildModule({
  imports: [WASI.fd_write],
  locals: [I32],
  start: [...GROW, ...MARK_EACH_PAGE],
  functions: [
    {
      name: 'corpgrid_step',
      parameters: [],
      results: [I32],
      body: [...store(COUNTER, NEXT_COUNT), ...writeOut(0, { from: LAST_PAGE, length: 1 }), ...i32(COUNTER), 0x28, 2, 0, ...i32(3), 0x47],
    },
    { ...NOTHING, name: 'corpgrid_checkpoint' },
    { ...NOTHING, name: 'corpgrid_restore' },
  ],
});

// Some gigabytes are written, read and hashed: a slow disk takes minutes.
it('a module with more than 2 GiB of memory in use makes a checkpoint and resumes from it', { timeout: 600_000 }, async () => {
  const folder = await temporaryFolder('large-checkpoint');
  const at = (name: string): string => path.join(folder, name);
  writeFileSync(at('module'), WIDE);
  writeFileSync(at('input'), '');
  mkdirSync(at('kept'));
  const made: { file: string; steps: number }[] = [];
  const run = (outputPath: string, more: Partial<DriverCheckpoints>): Promise<DriverResult> =>
    createWasmDriver({ host: realHost(), sandbox: bareProcess }).run({
      modulePath: at('module'),
      inputPath: at('input'),
      outputPath,
      args: [],
      limits: { memoryMiB: MEMORY_MIB, timeoutSeconds: 600, outputMiB: 1 },
      signal: new AbortController().signal,
      checkpoints: {
        everyMs: 3_600_000,
        folder: at('kept'),
        module: '1'.repeat(64),
        inputDigest: '2'.repeat(64),
        made: (file, steps) => void made.push({ file, steps }),
        ...more,
      },
    });

  expect(await run(at('whole'), { started: (makeOne) => makeOne() })).toMatchObject({ ok: true });
  expect(made).toEqual([{ file: at('kept/1'), steps: 1 }]);
  expect(await run(at('rest'), { from: at('kept/1') })).toMatchObject({ ok: true });
  expect(readFileSync(at('whole'))).toEqual(Buffer.from([7, 7, 7]));
  expect(readFileSync(at('rest'))).toEqual(Buffer.from([7, 7, 7]));
});
