import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { commandDriver } from '#tests/support/command-driver.ts';
import type { Command } from '#tests/support/run-command.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

describe.runIf(process.platform !== 'win32')('the standard output of a command', () => {
  const { run, reasonOf } = commandDriver();
  const secret = { env: { TOKEN: 'postgres' }, secrets: ['postgres'] };

  async function withOutputs(script: string): Promise<Command & { attachmentPath: string }> {
    const outputPath = path.join(await temporaryFolder('stdout'), 'output');
    const collect = async (): Promise<null> => (writeFileSync(outputPath, 'files'), null);
    return { run: script, outputPath, attachmentPath: `${outputPath}.attachment`, process: { ...secret, collect, outputs: ['*'] } };
  }

  it('keeps a secret’s value, which only the log and a failure mask', async () => {
    const printed = await run({ run: 'echo $TOKEN >&2; printf "$TOKEN,42 post"', process: secret });
    expect(printed).toMatchObject({ output: 'postgres,42 post', stdout: '***,42 post', stderr: '***\n' });
    expect(await reasonOf({ run: 'echo "bad $TOKEN"; exit 1', process: secret })).toMatch(/bad \*\*\*$/);
  });

  it('is the attachment beside declared outputs, unless it is empty', async () => {
    const { result, stdout } = await run(await withOutputs('printf $TOKEN'));
    expect([result, stdout]).toMatchObject([{ size: 5, attachment: { size: 8, bytes: Buffer.from('postgres') } }, '***']);
    expect((await run(await withOutputs('true'))).result).not.toHaveProperty('attachment');
  });

  it('is attached whole up to the output limit, and fails the shard beyond it', async () => {
    const fitting = await withOutputs('head -c 1048576 /dev/zero');
    expect((await run(fitting)).result).toMatchObject({ attachment: { size: 1_048_576, bytes: undefined } });
    expect(readFileSync(fitting.attachmentPath).equals(Buffer.alloc(1_048_576))).toBe(true);
    expect(await reasonOf(await withOutputs('head -c 1048577 /dev/zero'))).toContain('output limit of 1 MiB');
  });
});
