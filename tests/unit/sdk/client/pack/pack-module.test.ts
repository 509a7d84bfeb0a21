import { writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { readSources } from '#contract/jobs/kernels/kernel-sources.ts';
import { ROOT } from '#runtime/programs/locations.js';
import { packDefinition, type PackedJob, packJobs } from '#sdk/client/pack-job.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const ID = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90';
const SOURCES = {
  'a.wgsl': '@compute',
  'shader.txt': '@compute',
  'a.cu': '__global__',
  'a.ptx': '.entry',
  'a.metal': 'kernel',
  'empty.cu': '',
};
const LAUNCH = { workgroups: [1], outputBytes: 8 };
const NATIVE = { ...LAUNCH, block: [1], entry: 'main' };
const MIB = 2 ** 20;

async function pack(fields: object): Promise<PackedJob> {
  const folder = await temporaryFolder('pack');
  for (const [name, text] of Object.entries(SOURCES)) writeFileSync(path.join(folder, name), text);
  return packDefinition({ kind: 'kernel', module: 'a.cu', kernel: NATIVE, ...fields }, folder, ID);
}

describe('the module of a kernel job', () => {
  it.each(['a.wgsl', 'shader.txt'])('is the file %s itself, with the spec of the first release', async (module) => {
    const { spec } = await pack({ module, kernel: LAUNCH });
    expect([spec.module?.size, spec.kernel]).toEqual([8, { ...LAUNCH, steps: 1 }]);
  });

  it('holds all sources, whatever their order', async () => {
    const { spec, objects } = await pack({ module: ['a.wgsl', 'a.metal', 'a.cu'] });
    const bytes = Buffer.concat(await Array.fromAsync(objects[0]?.open() ?? []));
    expect(readSources(bytes, spec.kernel?.languages)).toEqual({
      ok: true,
      sources: new Map(Object.entries({ cu: '__global__', metal: 'kernel', wgsl: '@compute' })),
    });
    expect((await pack({ module: ['a.cu', 'a.wgsl', 'a.metal'] })).spec).toEqual(spec);
    expect(readSources(bytes, ['ptx', 'wgsl'])).toMatchObject({ ok: false });
  });

  it.each([
    ['pi', ['metal', 'ptx', 'wgsl']],
    ['reaction-diffusion', ['cu', 'metal', 'wgsl']],
  ])('of the example %s has a source for each back end', async (name, languages) => {
    const [job] = await packJobs(path.join(ROOT, 'examples', name, 'job.yaml'), () => ID);
    expect([job?.spec.kernel?.languages, job?.warnings]).toEqual([languages, []]);
  });
});

const withBuffer = (bytes: number): object => ({ kernel: { ...NATIVE, buffers: [{ name: 'a', bytes }] } });
const withScalar = (name: string, args: string[]): object => ({ kernel: { ...NATIVE, scalars: [{ name, type: 'u32' }] }, args });

it.each([
  ['module', 'same GPU API (cuda)', { module: ['a.cu', 'a.ptx'] }],
  ['module', 'no function with __global__', { module: 'empty.cu' }],
  ['module', 'only `kind: kernel` takes several files', { kind: 'wasm', kernel: undefined, module: ['a.cu'] }],
  ['merge.module', 'the same languages', { merge: { module: 'a.wgsl', kernel: NATIVE } }],
  ['merge.kernel', 'is missing', { merge: {} }],
  ['kernel.block', 'is missing', { kernel: { ...LAUNCH, entry: 'main' } }],
  ['kernel.block', 'has 2048 threads', { kernel: { ...NATIVE, block: [64, 32] } }],
  ['kernel.entry', 'is missing', { kernel: { ...LAUNCH, block: [1] } }],
  ['args[0]', 'kernel.scalars has no n', { args: ['n=1'] }],
  ['args[0]', '-1 is not a value of the type u32', withScalar('n', ['n=-1'])],
  ['args[0]', 'the agent sets inputBytes', withScalar('inputBytes', ['inputBytes=1'])],
  ['kernel.scalars[0]', 'no argument sets it', withScalar('n', [])],
  ['kernel.buffers', 'reserve GPU memory', withBuffer(257 * MIB)],
  ['kernel.buffers', 'raise resources.gpu.vramMiB', { ...withBuffer(100 * MIB), resources: { gpu: { vramMiB: 100 } } }],
  ['kernel.buffers', 'limits.memoryMiB of at least 469', { ...withBuffer(1000 * MIB), resources: { gpu: {} }, checkpoint: {} }],
  ['kernel.buffers', 'a checkpoint must stay below 4096', { ...withBuffer(4095 * MIB), resources: { gpu: {} }, checkpoint: {} }],
  ['resources.gpu.backend', 'no source of the kernel runs on metal', { resources: { gpu: { backend: 'metal' } } }],
  ['trust.homogeneous', 'give one source', { module: ['a.cu', 'a.wgsl'], trust: { quorum: 2, homogeneous: 'gpu' } }],
])('a kernel job is refused at %s: %s', async (field, message, fields) => {
  await expect(pack(fields)).rejects.toMatchObject({ path: field, message: expect.stringContaining(message) as string });
});
