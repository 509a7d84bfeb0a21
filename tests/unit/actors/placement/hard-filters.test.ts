import { describe, expect, it } from 'vitest';

import { demandOf } from '#actors/placement/demand.ts';
import { ModelMemory } from '#actors/device/models/model-memory.ts';
import { charge, readVitals, refund } from '#actors/placement/fleet-node.ts';
import { roomBlock, shardBlock, eligibilityBlock } from '#actors/placement/hard-filters.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';

import { FINE, job, node } from './scene.ts';

const GPU = { name: 'L4', backend: 'cuda', memoryBytes: 24 * 2 ** 30 } as const;

function reputation(machine: Parameters<typeof node>, spec: Parameters<typeof job>[1] = {}) {
  return eligibilityBlock(node(...machine), job('j', spec).demand, undefined, 0);
}

describe('hard placement filters', () => {
  it('let a plain job run on a plain machine', () => {
    expect(reputation(['a'])).toBeNull();
  });

  it('require mains power by default, and treat an unknown source as battery', () => {
    expect(reputation(['a', {}, { power: 'battery' }])).toBe('power');
    expect(reputation(['a', {}, { power: 'unknown' }])).toBe('power');
    expect(reputation(['a', {}, { power: 'unknown' }], { constraints: { power: 'any' } })).toBeNull();
  });

  it('exclude a machine in use, and treat unknown presence as in use', () => {
    expect(reputation(['a', {}, { owner: 'present' }])).toBe('owner');
    expect(reputation(['a', {}, { owner: 'unknown' }])).toBe('owner');
    expect(reputation(['a', {}, { owner: 'away' }])).toBeNull();
    expect(reputation(['a', {}, { owner: 'present' }], { constraints: { owner: 'any' } })).toBeNull();
  });

  it('give a command to the systems that have its shell', () => {
    const blocks = (run: string | string[]) => {
      const { demand } = job('j', { kind: 'process', module: undefined, run, constraints: { os: ['linux', 'win32'] } });
      const linux = node('a', { kinds: ['process'] });
      const nodes = [linux, { ...linux, os: 'win32' as const }];
      return nodes.map((each) => eligibilityBlock(each, demand, undefined, 0));
    };
    expect(blocks('echo a')).toEqual([null, 'os']);
    expect(blocks(['python', '-c', 'print("a")'])).toEqual([null, null]);
    expect(blocks(['./job.cmd'])).toEqual([null, 'os']);
    expect(blocks(['cmd', '/c', 'python', '-c', 'print("a")'])).toEqual(['os', null]);
    expect(blocks(['cmd', '/c', 'my tool.exe', 'a'])).toEqual(['os', null]);
    expect(blocks(['go.bat', 'a b'])).toEqual(['os', null]);
    expect(blocks(['cmd', '/c', 'type {file}'])).toEqual(['os', null]);
  });

  it('allow commands on macOS and Windows only if the job names them, and native modules never', () => {
    const command = { kind: 'process', module: undefined, run: ['true'] };
    const blocks = (spec: object) =>
      (['linux', 'darwin', 'win32'] as const).map((os) => {
        const { demand } = job('j', spec);
        return eligibilityBlock(node('a', { os, kinds: ['wasm', 'process'] }), demand, undefined, 0);
      });
    const constraints = { os: ['linux', 'darwin'] };
    expect(blocks({})).toEqual([null, null, null]);
    expect(blocks(command)).toEqual([null, 'os', 'os']);
    expect(blocks({ ...command, constraints })).toEqual([null, null, 'os']);
    expect(blocks({ kind: 'process', constraints })).toEqual([null, 'os', 'os']);
  });

  it('name each requirement that a machine lacks', () => {
    const cases: [Parameters<typeof node>[1], Parameters<typeof job>[1], string][] = [
      [{ kinds: ['inference'] }, {}, 'kind'],
      [{ os: 'win32' }, { constraints: { os: ['linux', 'darwin'] } }, 'os'],
      [{ arch: 'arm64' }, { constraints: { arch: ['x64'] } }, 'arch'],
      [{}, { constraints: { sites: ['berlin'] } }, 'site'],
      [{ site: 'oslo' }, { constraints: { sites: ['berlin'] } }, 'site'],
      [{}, { resources: { sandbox: 'weak' } }, 'sandbox'],
      [{ sandbox: 'limited' }, { resources: { sandbox: 'strong' } }, 'sandbox'],
      [{ cores: 2, slots: 1 }, { resources: { cores: 3 } }, 'coresTotal'],
      [{ memoryBytes: 2 ** 30 }, { resources: { memoryMiB: 1025 } }, 'memoryTotal'],
      [{ memoryBytes: 2 ** 27 }, {}, 'memoryTotal'],
      // It used the memory of other jobs and of the machine's user.
      [{ memoryBytes: 2 ** 30 }, { limits: { memoryMiB: 2_048 }, resources: { memoryMiB: 1 } }, 'memoryTotal'],
      [{}, { resources: { gpu: {} } }, 'backend'],
      [{ gpus: [GPU] }, { resources: { gpu: { backend: 'metal' } } }, 'backend'],
      [{ gpus: [GPU] }, { resources: { gpu: { count: 2 } } }, 'backend'],
      [{ gpus: [GPU] }, { resources: { gpu: { vramMiB: 24 * 1024 + 1 } } }, 'vramTotal'],
    ];
    for (const [machine, spec, reason] of cases) expect(reputation(['a', machine], spec), JSON.stringify([machine, spec])).toBe(reason);
    expect(reputation(['dev-0000000001'], { constraints: { excludeDevices: ['dev-0000000001'] } })).toBe('excluded');
    expect(reputation(['a', {}, { celsius: 91 }])).toBe('temperature');
    expect(reputation(['a', { sandbox: 'strong' }], { resources: { sandbox: 'limited' } })).toBeNull();
  });

  it.each([
    [13, '570.133.20', 'driver'],
    [13, '580.65.06', null],
    [12, '535.104.05', null],
    [13, undefined, null],
  ])('decide on packages for CUDA %i under the driver %s', (cuda, driver, reason) => {
    const spec = JobSpec.parse({
      version: 1,
      name: 'x',
      kind: 'wasm',
      module: { sha256: 'a'.repeat(64), size: 1 },
      shards: { count: 1 },
      resources: { gpu: {} },
    });
    const demand = demandOf({ ...spec, environmentBuild: { environment: 'e', job: 'j', cuda } });
    expect(eligibilityBlock(node('a', { gpus: [{ ...GPU, driver }] }), demand, undefined, 0)).toBe(reason);
    expect(eligibilityBlock(node('a', { gpus: [{ ...GPU, backend: 'vulkan' }] }), demand, undefined, 0)).toBe('backend');
  });

  it.each([
    ['2.34', '2.34', null],
    ['2.34', '2.4', 'environment'],
    ['2.34', undefined, 'environment'],
    [undefined, undefined, null],
  ])('decide on packages for glibc %s on a machine with %s', (minSystem, systemVersion, reason) => {
    const machine = node('a', { systemVersion, features: ['environments'] });
    const environments = [{ id: 'e', platform: machine.platform, layout: 'prefix', minSystem }];
    expect(eligibilityBlock(machine, { ...job('j').demand, environments }, undefined, 0)).toBe(reason);
  });

  it('exclude an overheated machine until it has cooled down', () => {
    const machine = node('a', {}, { celsius: 60 });
    const { demand } = job('j', { constraints: { maxCelsius: 100 } });
    const blocks = [87, 95, 87, 84, 87].map((celsius) => {
      readVitals(machine, { ...FINE, celsius });
      return eligibilityBlock(machine, demand, undefined, 0);
    });
    expect(blocks).toEqual([null, 'temperature', 'temperature', null, null]);
    // This is unknown for a new session.
    expect(reputation(['a', {}, { celsius: 87 }])).toBe('temperature');
  });

  it('exclude machines that are draining, disconnected, quarantined or paused', () => {
    const { demand } = job('j');
    expect(eligibilityBlock({ ...node('a'), draining: true }, demand, undefined, 0)).toBe('draining');
    expect(reputation(['a', {}, { paused: { until: null } }], { constraints: { owner: 'any' } })).toBe('paused');
    expect(eligibilityBlock({ ...node('a'), suspended: true }, demand, undefined, 0)).toBe('suspended');
    expect(eligibilityBlock(node('a'), demand, { quarantined: true, backoffUntil: 0 }, 0)).toBe('quarantine');
    expect(eligibilityBlock(node('a'), demand, { quarantined: false, backoffUntil: 10 }, 9)).toBe('backoff');
    expect(eligibilityBlock(node('a'), demand, { quarantined: false, backoffUntil: 10 }, 10)).toBeNull();
  });
});

describe('the free capacity of a machine', () => {
  function open(...args: Parameters<typeof node>) {
    const machine = node(...args);
    machine.freeSlots = machine.slots;
    return machine;
  }

  it('excludes reservations of attempts until they end', () => {
    const machine = open('a', { gpus: [GPU, GPU] });
    const { demand } = job('j', { resources: { cores: 3, gpu: { vramMiB: 16 * 1024 } } });
    const first = charge(machine, demand);
    expect(roomBlock(machine, demand)).toBe('cores');
    const { demand: light } = job('j', { resources: { cores: 0.5, gpu: { vramMiB: 16 * 1024 } } });
    const second = charge(machine, light);
    expect(second.gpus).not.toEqual(first.gpus);
    expect(roomBlock(machine, light)).toBe('vram');
    refund(machine, first);
    refund(machine, second);
    expect(machine).toEqual(open('a', { gpus: [GPU, GPU] }));
  });

  it('counts what other programs use of memory and of GPU memory', () => {
    const machine = open('a', { gpus: [GPU] }, { gpuUsedBytes: [20 * 2 ** 30] });
    expect(roomBlock(machine, job('j', { resources: { gpu: { vramMiB: 4 * 1024 } } }).demand)).toBeNull();
    expect(roomBlock(machine, job('j', { resources: { gpu: { vramMiB: 4 * 1024 + 1 } } }).demand)).toBe('vram');
    expect(roomBlock(machine, job('j', { resources: { gpu: {} } }).demand)).toBe('vram');
    charge(machine, job('j', { resources: { memoryMiB: 4096 } }).demand);
    // Of the 12 GiB in use, 4 are reserved for the attempt.
    new ModelMemory(machine.ledger, [], { load() {}, requestEviction() {}, refuse() {} }, () => 0).recordMeasuredUse(12 * 2 ** 30, []);
    expect(roomBlock(machine, job('j', { resources: { memoryMiB: 4096 } }).demand)).toBeNull();
    expect(roomBlock(machine, job('j', { resources: { memoryMiB: 4097 } }).demand)).toBe('memory');
  });

  it('treats an unreadable disk as full only if the job requests disk space', () => {
    expect(roomBlock(open('a'), job('j').demand)).toBeNull();
    expect(roomBlock(open('a'), job('j', { resources: { diskMiB: 1 } }).demand)).toBe('disk');
    expect(roomBlock(open('a', {}, { diskFreeBytes: 2 ** 20 }), job('j', { resources: { diskMiB: 1 } }).demand)).toBeNull();
    expect(roomBlock({ ...open('a'), freeSlots: 0 }, job('j').demand)).toBe('slots');
  });
});

describe('one shard', () => {
  it('bars devices and, when it spreads, sites', () => {
    const machine = node('a', { site: 'oslo' });
    const none = { devices: new Set<string>(), sites: new Set<string>() };
    expect(shardBlock(machine, none)).toBeNull();
    expect(shardBlock(machine, { ...none, devices: new Set(['a']) })).toBe('barred');
    expect(shardBlock(machine, { ...none, sites: new Set(['oslo']) })).toBe('spread');
  });
});
