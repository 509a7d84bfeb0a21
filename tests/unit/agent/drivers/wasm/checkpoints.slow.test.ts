import { createHash } from 'node:crypto';
import {
  closeSync,
  existsSync,
  fstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import path from 'node:path';

import { describe, expect, it, onTestFinished } from 'vitest';

import type { DriverCheckpoints, PreparedAttempt } from '#agent/drivers/driver.ts';
import { readCheckpoint, writeCheckpoint } from '#agent/drivers/wasm/checkpoint-file.ts';
import { checkpointsOf } from '#agent/drivers/wasm/checkpoints.ts';
import { fileSource } from '#agent/drivers/wasm/standard-streams.ts';
import { createWasmDriver } from '#agent/drivers/wasm/wasm-driver.ts';
import { bareProcess } from '#agent/sandbox/sandbox.ts';
import { realHost } from '#runtime/host.ts';
import { buildModule, I32, i32, WASI, writeOut } from '#tests/support/module-builder.ts';
import { exampleModule } from '#tests/support/run-module.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const WALK = exampleModule('long-walk');
const LIMITS = { memoryMiB: 1, timeoutSeconds: 60, outputMiB: 1 };
const OWNER = { module: createHash('sha256').update(WALK).digest('hex'), inputDigest: '1'.repeat(64) };
const driver = createWasmDriver({ host: realHost(), sandbox: bareProcess });

/** Writes one byte in each step, and never finishes. */
const ENDLESS = buildModule({
  imports: [WASI.fd_write],
  functions: [
    { name: 'corpgrid_step', parameters: [], results: [I32], body: [...writeOut(0, { from: 0, length: 1 }), ...i32(1)] },
    { name: 'corpgrid_checkpoint', parameters: [], results: [], body: [] },
    { name: 'corpgrid_restore', parameters: [], results: [], body: [] },
  ],
});

interface Made {
  readonly file: string;
  readonly steps: number;
}

interface Walk {
  readonly result: Awaited<ReturnType<typeof driver.run>>;
  readonly output: string;
  readonly made: readonly Made[];
}

async function walk(more: Partial<DriverCheckpoints> = {}, steps = '5', limits = LIMITS): Promise<Walk> {
  const folder = await temporaryFolder('checkpoints');
  const [modulePath, inputPath, outputPath, kept] = ['module', 'input', 'output', 'kept'].map((name) => path.join(folder, name)) as [
    string,
    string,
    string,
    string,
  ];
  writeFileSync(modulePath, WALK);
  writeFileSync(inputPath, '');
  mkdirSync(kept);
  const made: Made[] = [];
  const checkpoints = {
    everyMs: 0,
    folder: kept,
    ...OWNER,
    made: (file: string, at: number) => void made.push({ file, steps: at }),
    ...more,
  };
  const request: PreparedAttempt = {
    modulePath,
    inputPath,
    outputPath,
    args: [steps, '1000', '7'],
    limits,
    signal: new AbortController().signal,
    checkpoints,
  };
  const result = await driver.run(request);
  expect(readdirSync(kept).length).toBe(made.length);
  return { result, output: result.ok ? readFileSync(outputPath, 'utf8') : '', made };
}

/** A checkpoint after the second of five steps. */
async function second(): Promise<{ whole: Walk; bytes: Buffer }> {
  const whole = await walk();
  const [, file] = whole.made;
  return { whole, bytes: readFileSync(file?.file ?? '') };
}

async function resumed(bytes: Buffer, limits = LIMITS): Promise<Walk> {
  const folder = await temporaryFolder('checkpoint');
  const from = path.join(folder, 'from');
  writeFileSync(from, bytes);
  return walk({ from }, '5', limits);
}

/** Corrects the trailing hash, as a forger would. */
function rehashed(bytes: Buffer): Buffer {
  const body = bytes.subarray(0, -32);
  return Buffer.concat([body, createHash('sha256').update(body).digest()]);
}

describe('checkpoints of a module that runs in steps', () => {
  it('are made between its steps, and another process resumes from one with the same output', async () => {
    const { whole, bytes } = await second();
    expect(whole.made.map(({ steps }) => steps)).toEqual([1, 2, 3, 4]);
    expect(whole.output.split('\n')).toHaveLength(6);
    const rest = await resumed(bytes);
    expect(rest.result.ok).toBe(true);
    expect(rest.output).toBe(whole.output);
    // Two steps were not run again.
    expect(rest.made.map(({ steps }) => steps)).toEqual([3, 4]);
  });

  it('are not made before the interval is over', async () => {
    expect((await walk({ everyMs: 3_600_000 })).made).toEqual([]);
  });

  it('are made early on request, once per request', async () => {
    const asked = await walk({ everyMs: 3_600_000, started: (makeOne) => makeOne() });
    expect(asked.made).toHaveLength(1);
    expect(asked.output).toBe((await walk()).output);
  });

  it.each<[string, RegExp, (bytes: Buffer) => Buffer]>([
    ['with a changed byte', /damaged/, (b) => (b.writeUInt8((b[2_000] ?? 0) ^ 1, 2_000), b)],
    ['cut short', /damaged/, (b) => b.subarray(0, -1)],
    ['that is not a checkpoint', /no checkpoint/, () => Buffer.from('a')],
    ['of an older version', /version 0/, (b) => (b.writeUInt32LE(0, 8), rehashed(b))],
    ['of another module', /another module/, (b) => (b.fill(7, 12, 44), rehashed(b))],
    ['of another input', /another input/, (b) => (b.fill(7, 44, 76), rehashed(b))],
    ['with more memory than the limit', /memoryMiB/, (b) => (b.writeUInt32LE(17, 116), rehashed(b))],
    ['with less than the initial memory of the module', /smaller/, (b) => emptied(b)],
    ['with a page outside its memory', /in order/, (b) => (b.writeUInt32LE(9_999, 132), rehashed(b))],
    ['with more pages than it has', /pages/, (b) => (b.writeUInt32LE(0xffffffff, 120), rehashed(b))],
    ['with an output of another length', /differs from the stated length/, (b) => (b.writeBigUInt64LE(1n << 40n, 124), rehashed(b))],
    ['with a count that exceeds the safe integers', /out of range/, (b) => (b.writeBigUInt64LE(1n << 60n, 76), rehashed(b))],
    ['larger than the limits', /larger than the limits/, (b) => Buffer.concat([b, Buffer.alloc(3 * 1024 * 1024)])],
  ])('are refused %s, and nothing runs', async (_what, reason, spoil) => {
    const { bytes } = await second();
    const { result, made } = await resumed(spoil(Buffer.from(bytes)));
    expect(result).toMatchObject({ ok: false, reason: expect.stringMatching(reason) as string, checkpointRefused: true });
    expect(result).not.toHaveProperty('machineFailed');
    expect(made).toEqual([]);
  });

  it('do not end the attempt when one cannot be written', async () => {
    const folder = await temporaryFolder('checkpoints');
    const at = (name: string): string => path.join(folder, name);
    writeFileSync(at('module'), ENDLESS);
    writeFileSync(at('input'), '');
    const abort = new AbortController();
    const made = Promise.withResolvers<string>();
    const attempt = driver.run({
      modulePath: at('module'),
      inputPath: at('input'),
      outputPath: at('output'),
      args: [],
      limits: { ...LIMITS, outputMiB: 100 },
      signal: abort.signal,
      checkpoints: { everyMs: 0, folder: at('kept'), ...OWNER, made: (file) => made.resolve(file) },
    });
    // Nothing can be written without the folder. The second step's output follows the first failed checkpoint.
    await waitUntil('it goes on', () => existsSync(at('output')) && statSync(at('output')).size > 1);
    mkdirSync(at('kept'));
    expect(await made.promise).toBe(at('kept/1'));
    abort.abort();
    expect(await attempt).toMatchObject({ ok: false, reason: 'stopped' });
  });

  it('leave no file behind when a write fails halfway', async () => {
    const folder = await temporaryFolder('checkpoints');
    const kept = path.join(folder, 'kept');
    mkdirSync(kept);
    // An output that cannot be read back fails in the middle, as a full disk does.
    const output = openSync(path.join(folder, 'output'), 'w');
    onTestFinished(() => closeSync(output));
    writeSync(output, 'so far');
    const { between } = checkpointsOf({ everyMs: 0, folder: kept, ...OWNER, outputPath: '', outputMiB: 1 }, 1, {
      stdin: fileSource(output),
      stdout: { write() {}, flush: () => 6 },
      output,
      requested: new Int32Array(new SharedArrayBuffer(4)),
      report: () => expect.unreachable('the checkpoint was reported'),
    });
    const memory = new WebAssembly.Memory({ initial: 1 });
    between?.({ steps: 1, memory, save() {}, nanoseconds: 0n, random: [1, 2, 3, 4] });
    expect(readdirSync(kept)).toEqual([]);
  });

  it('survive being written and read', async () => {
    const folder = await temporaryFolder('checkpoint');
    const open = (name: string): number => {
      const file = openSync(path.join(folder, name), 'w+');
      onTestFinished(() => closeSync(file));
      return file;
    };
    const [file, output] = [open('file'), open('output')];
    writeSync(output, 'so far');
    const memory = new Uint8Array(3 * 65_536);
    memory[65_536 * 2] = 5;
    const progress = { steps: 3, inputRead: 17, nanoseconds: 99n, random: [1, 2, 3, 4] as const };
    writeCheckpoint(file, OWNER, { ...progress, memory, output });
    const opened = readCheckpoint(file, OWNER, LIMITS);
    expect(opened).toMatchObject({ ...progress, pages: 3 });
    const again = new Uint8Array(memory.length);
    opened.restore(again);
    expect(Buffer.from(again).equals(memory)).toBe(true);
    expect(Buffer.concat([...opened.output()]).toString()).toBe('so far');
    expect(fstatSync(file).size).toBeLessThan(70_000);
  });
});

function emptied(bytes: Buffer): Buffer {
  const head = Buffer.from(bytes.subarray(0, 132));
  head.writeUInt32LE(0, 116);
  head.writeUInt32LE(0, 120);
  head.writeBigUInt64LE(0n, 124);
  return rehashed(Buffer.concat([head, Buffer.alloc(32)]));
}
