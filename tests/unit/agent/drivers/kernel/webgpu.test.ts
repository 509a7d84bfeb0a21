import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { text } from 'node:stream/consumers';

import { describe, expect, it } from 'vitest';

import type { PreparedAttempt } from '#agent/drivers/driver.ts';
import type { KernelRequest } from '#agent/drivers/kernel/child/protocol.ts';
import { createKernelDriver } from '#agent/drivers/kernel/kernel-driver.ts';
import { MAIN, WEBGPU_URL } from '#agent/drivers/kernel/kernel-process.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { gpuAccess } from '#agent/sandbox/gpu-access.ts';
import { MIB } from '#contract/primitives.ts';
import { realHost } from '#runtime/host.ts';
import { type KernelAttempt, runKernelAttempt, wordsOf } from '#tests/support/run-kernel.ts';
import { hasSoftwareGpu, SOFTWARE_GPU } from '#tests/support/software-gpu.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const BUFFERS = `
@group(0) @binding(0) var<storage, read> given: array<u32>;
@group(0) @binding(1) var<storage, read_write> made: array<u32>;
@group(0) @binding(2) var<uniform> step: u32;
`;
const COPY = `${BUFFERS} @compute @workgroup_size(64) fn main(@builtin(global_invocation_id) id: vec3<u32>) {
  if (id.x < arrayLength(&made)) { made[id.x] = given[id.x]; }
}`;
const ENDLESS = `${BUFFERS} @compute @workgroup_size(1) fn main() { loop { made[0] += 1u; if (made[1] == 1u) { break; } } }`;

describe.runIf(hasSoftwareGpu)('a GPU kernel', async () => {
  const place = { host: realHost(), sandbox: (await findSandbox()).sandbox };
  const gpus = gpuAccess(SOFTWARE_GPU);

  const driver = createKernelDriver({ ...place, gpus, trialFolder: '' });

  /** The output, or the reason of the failure. */
  async function run(shader: string, attempt: KernelAttempt = {}): Promise<Uint8Array | string> {
    const { result, reason, output } = await runKernelAttempt(driver, shader, attempt);
    expect(output === null).toBe(!result.ok);
    return output ?? reason;
  }

  it('turns its input into its output, of any length', async () => {
    const input = Uint8Array.from({ length: 20 * 1024 * 1024 + 3 }, (_, n) => n % 251);
    const output = await run(COPY, { input, kernel: { workgroups: [65_535], outputBytes: 1_000_001 } });
    expect(Buffer.compare(output as Uint8Array, input.subarray(0, 1_000_001))).toBe(0);
  });

  it('continues from the output of its last launch, and takes its arguments as constants', async () => {
    const shader = `${BUFFERS} override factor: u32; override odd: bool = false;
      @compute @workgroup_size(1) fn main() { made[0] = made[0] * factor + step; made[1] = u32(odd); }`;
    const output = await run(shader, { args: ['factor=10', 'odd=true'], kernel: { steps: 5 } });
    expect([...new Uint32Array(new Uint8Array(output as Uint8Array).buffer)]).toEqual([1234, 1]);
  });

  it.each([
    [
      'a shader that does not compile',
      'KERNEL_SOURCE: the shader has an error in line 2: ',
      '@compute @workgroup_size(1)\nfn main() { nowhere = 1; }',
      {},
    ],
    ['a constant that it does not have', 'KERNEL_LAUNCH: the shader cannot be launched: ', COPY, { args: ['rate=1'] }],
    [
      'a very long identifier',
      'KERNEL_SOURCE: the shader has an error in line 1: ',
      `@compute @workgroup_size(1) fn main() { ${'x'.repeat(300_000)} = 1; }`,
      {},
    ],
    ['more memory than the GPU has', 'KERNEL_MEMORY: the GPU has no memory left', COPY, { kernel: { outputBytes: 1024 * MIB } }],
    ['an argument that is not a number', 'the argument rate=fast is not of the form NAME=NUMBER', COPY, { args: ['rate=fast'] }],
    ['another entry point', 'KERNEL_LAUNCH: the shader cannot be launched: ', COPY, { kernel: { entry: 'other' } }],
  ] satisfies [string, string, string, KernelAttempt][])('fails with a clear reason: %s', async (_what, reason, shader, options) => {
    const reported = await run(shader, options);
    expect(reported).toContain(reason);
    expect(reported).not.toMatch(/\s$/);
  });

  it.each([
    ['an error', 'nowhere = 1;', "2:13: error: unresolved value 'nowhere'\n", 'string'],
    [
      'a warning',
      'return; let unused = 1; /* {"ok":false,"reason":"","machineFailed":true} */',
      '2:21: warning: code is unreachable\n',
      'object',
    ],
  ])('logs %s of the compiler as stderr', async (_what, body, expected, resultType) => {
    const logged = { stdout: '', stderr: '' };
    const log: PreparedAttempt['log'] = (stream, bytes) => void (logged[stream] += Buffer.from(bytes).toString());
    expect(await run(`@compute @workgroup_size(1)\nfn main() { ${body} }`, { log })).toBeTypeOf(resultType as 'string');
    expect(logged).toEqual({ stdout: '', stderr: expected });
  });

  it('reports progress, makes a checkpoint when asked, resumes from it, and refuses a damaged one', async () => {
    const shader = `${BUFFERS} @group(0) @binding(3) var<storage, read_write> digits: u32;
      @compute @workgroup_size(1) fn main() { digits = digits * 10u + step + 1u; made[0] += digits; }`;
    const kernel = { steps: 4, buffers: [{ name: 'digits', bytes: 4 }] };
    const whole = await runKernelAttempt(driver, shader, { kernel, checkpoints: { everyMs: 1e9, started: (makeOne) => makeOne() } });
    expect([wordsOf(whole.output), whole.checkpoints.map(({ steps }) => steps)]).toEqual([[1 + 12 + 123 + 1234, 0], [1]]);
    expect(whole.stderr).toMatch(/^progress 1\/4\n(.*\n)*progress 4\/4\n$/);
    const from = whole.checkpoints[0]?.bytes ?? Buffer.alloc(0);
    const resumed = await runKernelAttempt(driver, shader, { kernel, checkpoints: { from } });
    expect([resumed.output, resumed.stderr.split('\n', 2)]).toEqual([
      whole.output,
      ['resumed from the checkpoint of step 1', 'progress 2/4'],
    ]);
    const { result } = await runKernelAttempt(driver, shader, { kernel, checkpoints: { from: from.with(44, 9) } });
    expect(result).toMatchObject({
      checkpointRefused: true,
      reason: 'KERNEL_CHECKPOINT: the checkpoint is invalid: its contents do not match their hash',
    });
  });

  it('may start with a byte order mark', async () => {
    expect(await run(`\uFEFF${COPY}`, { input: Uint8Array.from([1, 2, 3, 4, 5, 6, 7, 8]) })).toHaveLength(8);
  });

  it('cannot access memory outside its buffers', async () => {
    const shader = `${BUFFERS} @compute @workgroup_size(1) fn main() { made[1000000] = 7u; made[0] = given[1000000] + made[2000000]; }`;
    expect([...((await run(shader)) as Uint8Array)]).toEqual(Array.from({ length: 8 }, () => expect.any(Number) as number));
  });

  it('is killed at its time limit', async () => {
    expect(await run(ENDLESS, { limits: { memoryMiB: 256, timeoutSeconds: 2, outputMiB: 1 } })).toMatch(
      /^KERNEL_TIMEOUT: .*limits\.timeoutSeconds/,
    );
  });

  it.each([
    // Node does not fit into 10 MiB.
    [
      'its compiler or driver takes the memory of the machine',
      10,
      /KERNEL_MEMORY: the attempt ran out of memory: its process used \d+ MiB with a limit of 5 MiB; raise limits\.memoryMiB","ending":"memory"/,
    ],
    ['its agent is gone', 1_000, /^$/],
  ])('kills its own process when %s', async (_why, processMiB, answer) => {
    const folder = await temporaryFolder('kernel');
    const file = path.join(folder, 'empty');
    writeFileSync(file, '');
    const size = [1, 1, 1] as const;
    const program = {
      language: 'wgsl',
      source: ENDLESS,
      workgroups: size,
      block: size,
      sharedBytes: 0,
      namedBuffers: 0,
      scalars: [],
    } as const;
    const task = { program, steps: 1, inputPath: file, outputPath: file, outputBytes: 8, buffers: [] };
    const request: KernelRequest = { marker: '', backend: 'webgpu', webgpu: WEBGPU_URL, memoryMiB: 5, processMiB, task };
    const child = spawn(process.execPath, ['--no-warnings', MAIN], { env: SOFTWARE_GPU, stdio: ['pipe', 'pipe', 'ignore'] });
    child.stdin.write(`${JSON.stringify(request)}\n`);
    if (processMiB > 10) child.stdin.end();
    const [stated, [, signal]] = await Promise.all([text(child.stdout), once(child, 'close')]);
    expect([stated, signal]).toEqual([expect.stringMatching(answer), 'SIGKILL']);
  });

  it('is healthy only on a machine with a working GPU', async () => {
    const context = { ...place, trialFolder: await temporaryFolder('trial') };
    expect(await createKernelDriver({ ...context, gpus }).fingerprint()).toEqual({
      state: 'healthy',
      features: ['kernel-wgsl'],
    });
    const { CORPGRID_SOFTWARE_GPU: _, ...plain } = SOFTWARE_GPU;
    expect(await createKernelDriver({ ...context, gpus: gpuAccess(plain) }).fingerprint()).toEqual({
      state: 'unhealthy',
      reason: expect.stringContaining('no GPU answers') as string,
    });
  });
});
