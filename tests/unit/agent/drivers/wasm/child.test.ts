import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { buffer, text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';

import { describe, expect, it } from 'vitest';

import { encodeFrame, FRAME, frameDecoder } from '#agent/drivers/wasm/attempt-protocol.ts';
import { CHILD, childCommand } from '#agent/drivers/wasm/child-command.ts';
import { buildModule, FOREVER } from '#tests/support/module-builder.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const REQUEST = encodeFrame(FRAME.request, JSON.stringify({ args: [] }));

async function files(module: string | Uint8Array): Promise<{ modulePath: string; inputPath: string; secret: string }> {
  const folder = await temporaryFolder('child');
  const at = (name: string): string => path.join(folder, name);
  writeFileSync(at('secret'), 'the key');
  writeFileSync(at('input'), '');
  writeFileSync(at('module'), module);
  return { modulePath: at('module'), inputPath: at('input'), secret: at('secret') };
}

async function startEndless(processMiB: number): Promise<ChildProcessWithoutNullStreams> {
  const { modulePath } = await files(buildModule({ start: FOREVER }));
  const { file, args, cwd } = childCommand(CHILD, { modulePath, memoryMiB: 16, processMiB }, { args: [] });
  return spawn(file, args, { cwd, env: {} });
}

describe('a runner process', () => {
  it('may do nothing but read its files', async () => {
    const { secret, modulePath, inputPath } = await files('the module');
    const probe = fileURLToPath(new URL('../../../../support/permission-probe.ts', import.meta.url));
    const { file, args, cwd } = childCommand(probe, { modulePath, memoryMiB: 16, processMiB: 1000 }, { args: [], inputPath });
    const child = spawn(file, args, { cwd, env: {}, stdio: ['pipe', 'pipe', 'ignore'] });
    child.stdin.end(`${secret}\n${inputPath}\n${modulePath}\n`);
    const [answer, [code]] = await Promise.all([text(child.stdout), once(child, 'close')]);
    expect(code).toBe(0);
    expect(JSON.parse(answer)).toEqual({ through: [], module: 'the module' });
  });

  it('kills itself when it exceeds its memory limit, and names the limit', async () => {
    // Node does not fit into 10 MiB.
    const child = await startEndless(10);
    child.stdin.write(REQUEST);
    const [sent, [, signal]] = await Promise.all([buffer(child.stdout), once(child, 'close')]);
    expect(signal).toBe('SIGKILL');
    const frames: unknown[] = [];
    frameDecoder(sent.length, (type, payload) => frames.push([type, JSON.parse(payload.toString())]))(sent);
    const reason = expect.stringMatching(/used \d+ MiB with a limit of 16 MiB; raise limits\.memoryMiB$/) as string;
    expect(frames).toEqual([[FRAME.verdict, { ok: false, reason, peakMemoryBytes: expect.any(Number) as number }]]);
  });

  it.each([
    ['right after its request, although the module never ends', REQUEST],
    ['in the middle of a request', REQUEST.subarray(0, -1)],
  ])('exits when the agent dies %s', async (_when, sent) => {
    const child = await startEndless(1000);
    child.stdin.end(sent);
    expect(await once(child, 'close')).toEqual([null, 'SIGKILL']);
  });
});
