import { describe, expect, it } from 'vitest';

import { machineFiles } from '#agent/sandbox/bubblewrap/machine-view.ts';

const processor = (cpu: number): string =>
  `processor\t: ${cpu}\nmodel name\t: Example\nphysical id\t: ${cpu % 2}\nsiblings\t: 32\ncore id\t\t: ${cpu >> 2}\ncpu cores\t: 16\n\n`;
const host = {
  cpuinfo: `${Array.from({ length: 64 }, (_, cpu) => processor(cpu)).join('')}Serial\t\t: 10000000abcdef01\n`,
  possibleCpus: '0-127\n',
  bootTime: 1234,
};
const CPU = 'sys/devices/system/cpu';

describe('the machine that a sandbox shows', () => {
  it('has the reserved cores, rounded up, as whole cores of one socket', () => {
    const files = machineFiles({ cores: 2.5, memoryBytes: 2 ** 29 }, host);
    expect(files).toMatchObject({
      [`${CPU}/online`]: '0-2',
      'sys/fs/cgroup/cpu.max': '300000 100000',
      'sys/fs/cgroup/memory.max': 2 ** 29,
      'proc/meminfo': expect.stringMatching(/^MemTotal: {9}524288 kB\n/),
    });
    expect(String(files['proc/stat']).match(/^(cpu\d+|btime.*)/gm)).toEqual(['cpu0', 'cpu1', 'cpu2', 'btime 1234']);
    expect(String(files['proc/cpuinfo']).split('\n\n').slice(2)).toEqual([
      'processor\t: 2\nmodel name\t: Example\nphysical id\t: 0\nsiblings\t: 3\ncore id\t\t: 2\ncpu cores\t: 3\n',
    ]);
  });

  it('keeps every number that sched_getcpu can return among the possible CPUs', () => {
    const files = machineFiles({ cores: 1, memoryBytes: 1 }, host);
    expect([files[`${CPU}/possible`], Object.keys(files).filter((name) => /cpu\d+\/$/.test(name)).length]).toEqual(['0-127', 64]);
  });

  it('writes masks in words of 32 bits', () => {
    const files = machineFiles({ cores: 34, memoryBytes: 1 }, host);
    expect([files['sys/devices/system/node/node0/cpumap'], files[`${CPU}/cpu33/topology/thread_siblings`]]).toEqual([
      '3,ffffffff',
      '2,00000000',
    ]);
  });

  it('has no more cores than the real one, and not its serial number', () => {
    const files = machineFiles({ cores: 100, memoryBytes: 1 }, host);
    expect(files[`${CPU}/online`]).toBe('0-63');
    expect(JSON.stringify(files)).not.toContain('abcdef');
  });
});
