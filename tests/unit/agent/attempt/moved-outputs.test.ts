import { statSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it, vi } from 'vitest';

import { collectOutputs } from '#agent/attempt/collect-outputs.ts';
import { openOutput, partsOf } from '#agent/bundle/output-parts.ts';
import type { PreparedProcess } from '#agent/drivers/driver.ts';
import { MAX_COPIED } from '#agent/drivers/process/working-directory.ts';
import { commandDriver } from '#tests/support/command-driver.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';
import { fileSetOf } from '#tests/support/file-sets.ts';
import { writeLayer } from '#tests/support/run-command.ts';

vi.mock('#runtime/chunks/object-batch.ts', async (original) => ({ ...(await original<object>()), MAX_BATCH_BYTES: 5 }));

const SCRIPT = [
  'printf first >a; chmod 4644 a; printf tiny >b; printf linked >c; ln c second; printf target >d; ln -s second e; printf final >z',
  'setsid sleep 100 >>z 2>&1 &',
].join('; ');
const OUTPUTS = { a: 'first', b: 'tiny', c: 'linked', d: 'target', e: 'linked', given: 'an input', z: 'final' };

describe.runIf(hasFullSandbox).each([
  { kind: 'copied inputs', more: 0, moved: [5, 6, 8, 5] },
  { kind: 'an overlay', more: MAX_COPIED.bytes, moved: [5, 6, 5] },
])('large outputs beside $kind', ({ more, moved }) => {
  const { folder, run, outputOf } = commandDriver();

  it('are moved unless they have a second name, and no later command changes them', async () => {
    const layers = [writeLayer(folder, { given: OUTPUTS.given, more: 'x'.repeat(more) })];
    const outputPath = path.join(folder, 'outputs');
    const collect: PreparedProcess['collect'] = (files) =>
      collectOutputs({ ...files, layers, patterns: Object.keys(OUTPUTS), maxBytes: 4096, outputPath });
    expect((await run({ job: 'one', run: SCRIPT, outputPath, process: { layers, collect } })).result).toMatchObject({ ok: true });
    const later = 'cat given; for name in a c d z given second; do echo changed >$name; done';
    expect(await outputOf({ job: 'one', run: later, process: { layers } })).toBe(OUTPUTS.given);

    const content = await openOutput(outputPath);
    expect(Buffer.concat(await Array.fromAsync(content.read(0, content.size)))).toEqual(fileSetOf(OUTPUTS));
    const parts = partsOf(outputPath, content.size).map(({ part }) => statSync(part));
    expect(parts).toMatchObject(moved.map((size) => ({ size, nlink: 1, mode: 0o100600 })));
  });
});
