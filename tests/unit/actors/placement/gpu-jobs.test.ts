import { describe, expect, it } from 'vitest';

import { charge } from '#actors/placement/fleet-node.ts';
import { roomBlock, eligibilityBlock } from '#actors/placement/hard-filters.ts';
import type { Gpu } from '#contract/agent/agent-link.ts';
import { gpuTraitsOf } from '#contract/agent/gpu-choice.ts';
import { captureVariable } from '#contract/environments/capture.ts';
import { cudaOfImage, cudaOfLock } from '#contract/environments/cuda-version.ts';

import { stateOf, candidate, job, leasesOf, node } from './scene.ts';

const L4 = { name: 'L4', backend: 'cuda', memoryBytes: 24 * 2 ** 30 } as const;
const RADEON = { name: 'Radeon', backend: 'vulkan', memoryBytes: 8 * 2 ** 30 } as const;
const LAUNCH = { workgroups: [1], outputBytes: 8 };
const native = (...languages: string[]): object => ({ kernel: { ...LAUNCH, block: [1], entry: 'main', languages } });
const kernelJob = (fields: object): ReturnType<typeof job> => job('j', { kind: 'kernel', kernel: LAUNCH, ...fields } as object);

describe('a kernel job', () => {
  const AGENTS = [['kernel-wgsl'], ['kernel-ptx']];

  it.each([
    ['without a language', {}, [null, 'kind']],
    ['that names its language', { kernel: { ...LAUNCH, languages: ['wgsl'] } }, [null, 'kind']],
    ['in Metal', native('metal'), ['kind', 'kind']],
    ['in PTX', native('ptx'), ['kind', null]],
    ['in CUDA C++', native('cu'), ['kind', 'kind']],
    ['in PTX and WGSL', native('ptx', 'wgsl'), [null, null]],
  ])('%s goes only to agents that can run it', (_what, fields, expected) => {
    const { demand } = kernelJob(fields);
    expect(AGENTS.map((features) => eligibilityBlock(node('a', { kinds: ['kernel'], features }), demand, undefined, 0))).toEqual(expected);
  });

  it('is granted a GPU on which one of its sources runs', () => {
    const granted = (...languages: string[]): unknown => {
      const machine = node('a', { kinds: ['kernel'], features: ['kernel-ptx', 'kernel-wgsl'], gpus: [RADEON, L4] });
      return charge(machine, kernelJob({ ...native(...languages), resources: { gpu: { vramMiB: 100 } } }).demand).gpus;
    };
    expect([granted('ptx'), granted('ptx', 'wgsl')]).toEqual([[{ index: 1, memoryMiB: 100 }], [{ index: 0, memoryMiB: 100 }]]);
  });
});

describe('a job that reserves a whole GPU', () => {
  const whole = job('j', { resources: { gpu: {} } });

  it('is not kept from an idle GPU by the memory that its driver holds', () => {
    const blockAt = (usedMiB: number): unknown =>
      roomBlock({ ...node('a', { gpus: [L4] }, { gpuUsedBytes: [usedMiB * 2 ** 20] }), freeSlots: 1 }, whole.demand);
    expect([1, 600, 1024].map(blockAt)).toEqual([null, null, 'vram']);
  });

  it('gets a card whose driver reports no size, and has it alone', () => {
    const card = { ...RADEON, memoryBytes: 0 };
    expect(charge(node('mixed', { gpus: [card, L4] }), whole.demand).gpus).toMatchObject([{ index: 1 }]);
    const machine = { ...node('a', { gpus: [card] }), freeSlots: 2 };
    expect(roomBlock(machine, whole.demand)).toBeNull();
    const state = stateOf();
    state.openJob(whole);
    state.addNode(machine, []);
    const shards = [candidate('j')];
    expect(leasesOf(shards, state.place(shards, { at: 0, random: () => 0, limit: 10 }))).toHaveLength(1);
    expect(roomBlock(machine, whole.demand)).toBe('vram');
  });

  it('is not granted the GPU of an attempt from an earlier session, and its command names its own', () => {
    const state = stateOf();
    state.openJob(whole);
    state.addNode(node('a', { gpus: [L4, L4] }), [{ fence: { epoch: 0, seq: 1 }, job: 'j', index: 0, gpus: [1] }]);
    const shards = [candidate('j')];
    const leases = leasesOf(shards, state.place(shards, { at: 0, random: () => 0, limit: 10 }));
    state.settle(leases);
    expect(state.held.grant(leases[0]).gpus).toEqual([{ index: 0, memoryMiB: 24 * 1024 }]);
  });
});

describe('the GPU of a command', () => {
  const CHIP = { name: 'Intel UHD', backend: 'vulkan', memoryBytes: 32 * 2 ** 30, unified: true } as const;
  const demandFor = (gpu: object) => job('j', { kind: 'process', resources: { gpu } } as object).demand;

  it.each<[string, object, Gpu[], number[]]>([
    ['is no display chip', {}, [CHIP], []],
    ['is no display chip of the named vendor', { type: 'intel' }, [CHIP], []],
    ['is a display chip on request', { type: 'integrated' }, [L4, { ...CHIP, withheld: true, onRequest: true }], [1]],
    ['is never a withheld one', { type: 'integrated' }, [{ ...CHIP, withheld: true }], []],
    ['may be Apple silicon', {}, [{ ...CHIP, name: 'Apple M4', backend: 'metal' }], [0]],
    ['may be a GB10', {}, [{ ...L4, unified: true }], [0]],
    ['is of the named vendor', { type: 'NVIDIA' }, [RADEON, L4], [1]],
    ['has the name in any spelling', { type: 'rtx4090' }, [L4, { ...L4, name: 'GeForce RTX 4090' }], [1]],
    ['has the size', { minMemoryMiB: 24_576 }, [RADEON, L4], [1]],
    ['is not smaller', { minMemoryMiB: 24_577 }, [L4], []],
  ])('%s', (_what, gpu, gpus, expected) => {
    expect(charge(node('a', { gpus }), demandFor(gpu)).gpus.map(({ index }) => index)).toEqual(expected);
  });

  it('has the size under which the card is sold', () => {
    const reported = [6141, 11_264, 15_109, 23_034, 24_564, 46_068, 81_559];
    const nominal = reported.map((mib) => gpuTraitsOf({ ...L4, memoryBytes: mib * 2 ** 20 }).nominalMiB / 1024);
    expect(nominal).toEqual([6, 11, 16, 24, 24, 48, 80]);
  });

  it('must be NVIDIA’s also for wheels that need no separate CUDA runtime', () => {
    const lines = ['cupy-cuda12x==13.3.0', 'torch==2.1.0+cu118', 'torch==2.5.0+rocm6.2'];
    expect(lines.map((line) => cudaOfLock({ pip: [line] }))).toEqual([12, 11, undefined]);
  });

  it('must be NVIDIA’s for an image that is built on NVIDIA’s', () => {
    const images = [{ CUDA_VERSION: '12.4.1' }, { CUDA_VERSION: '' }, { ROCM_VERSION: '6.2' }];
    expect(images.map(cudaOfImage)).toEqual([12, undefined, undefined]);
  });

  it('must be NVIDIA’s, with a fitting driver, for a captured CUDA runtime', () => {
    const env = (cuda?: number) => captureVariable({ workdir: '/home/a/p', home: '/home/a', user: 'a', stackBytes: null, cuda });
    const demands = [undefined, 13].map((cuda) => job('j', { kind: 'process', resources: { gpu: {} }, env: env(cuda) } as object).demand);
    expect(demands).toMatchObject([{ backend: null }, { backend: 'cuda', minDriver: 580 }]);
  });
});
