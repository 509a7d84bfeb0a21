import { rmSync } from 'node:fs';
import { setImmediate as settle } from 'node:timers/promises';

import { expect, it } from 'vitest';

import type { StateFolder } from '#agent/state/state-folder.ts';
import { linuxTable, macTable } from '#agent/telemetry/process-tables.ts';
import { openSensors } from '#agent/telemetry/sensors.ts';
import { userCores, watchLoad } from '#agent/telemetry/user-load.ts';
import type { Log } from '#runtime/observe/log.ts';
import { systemTree } from '#tests/support/system-tree.ts';

/** No real process has these ids. */
const [PARENT, CHILD] = [5_000_001, 5_000_002];

function proc(pid: number, { name = 'a) b', parent = 1, ticks = 0, reaped = 0, nice = 0, flags = 0, args = ['make'], slice = 'user' }) {
  return {
    [`proc/${pid}/stat`]: `${pid} (${name}) R ${parent} 1 1 0 -1 ${flags} 0 0 0 0 ${ticks} 0 ${reaped} 0 20 ${nice} 1 0 7`,
    [`proc/${pid}/cmdline`]: `${args.join('\0')}\0`,
    [`proc/${pid}/cgroup`]: `0::/${slice}.slice/a.scope\n`,
  };
}

async function coresOf(child: Parameters<typeof proc>[1], parent: Parameters<typeof proc>[1] = {}): Promise<number> {
  const { root } = await systemTree({ ...proc(PARENT, parent), ...proc(CHILD, { parent: PARENT, ticks: 100, ...child }) });
  return userCores(await linuxTable(root)(1_000));
}

it('sustained load of the user’s programs counts as use, and the agent reports nothing else about them', async () => {
  const { root, write } = await systemTree({ 'run/systemd/sessions/1.ref': '' });
  let [now, reaped] = [0, 0];
  const clock = { now: () => now, wall: () => now };
  const gpus = { read: async () => [], stop: () => undefined };
  const sensors = openSensors({ clock, root, folder: { root, work: root } as StateFolder, gpus, whileInUse: false, log: {} as Log });
  const read = () => sensors.read({ vitals: () => ({}) });
  let owners = '';
  for (const percent of [0, 400, 400, 49, 50, 50, 50, 0, 0, 50, 0, 0, 0]) {
    write(proc(PARENT, { reaped: (reaped += percent * 10) }));
    await read();
    await settle();
    now += 5_000;
    const { owner, ...others } = await read();
    now += 5_000;
    owners += owner[0];
    expect(others).toEqual({ power: 'unknown', celsius: null, diskFreeBytes: expect.any(Number), gpuUsedBytes: [] });
  }
  expect(owners).toBe('aaaaaappppppa');
  expect(sensors.isUnattended()).toBe(true);
});

it('the load of any agent and its work never counts', async () => {
  for (const entry of ['/a b/bin/corpgrid.ts', '/usr/bin/corpgrid', '/usr/lib/corpgrid-agent/bin/machine.js', '/home/ann/start.mjs'])
    expect(await coresOf({}, { ticks: 100, reaped: 100, args: ['node', entry, 'agent'] })).toBe(0);
  expect(await coresOf({}, { args: ['node', 'bin/corpgrid.js', 'up', '--with-agent'] })).toBe(0);
  expect(await coresOf({}, { parent: process.pid })).toBe(0);
  expect(await coresOf({}, { name: 'ollama' })).toBe(0);
  expect(await coresOf({ ticks: 0 }, { name: 'systemd', reaped: 100 })).toBe(0);
  expect(await coresOf({}, { args: ['sh', '-c', 'corpgrid agent & make'] })).toBe(1);
});

it('services, the kernel and programs of low priority do not count', async () => {
  const programs = [{ slice: 'system' }, { flags: 0x20_0040 }, { nice: 10 }, { nice: 9 }];
  expect(await Promise.all(programs.map((each) => coresOf(each)))).toEqual([0, 0, 0, 1]);
});

it('the time of an ended process is not counted again for its parent', async () => {
  const { root, write } = await systemTree({ ...proc(PARENT, {}), ...proc(CHILD, { parent: PARENT, ticks: 900 }) });
  const read = linuxTable(root);
  await read(Infinity);
  rmSync(`${root}/proc/${CHILD}`, { recursive: true });
  write(proc(PARENT, { reaped: 925 }));
  expect(userCores(await read(1_000))).toBe(0.25);
});

it('a Mac counts only its user’s programs too', async () => {
  const rows = `
    ${PARENT}     1   501  0  80.0 node /Users/ann/Library/Application Support/corpgrid/start.mjs agent
    ${CHILD} ${PARENT}   501  0  99.0 python3
    5000003     1     0  0  99.0 /opt/backup
    5000004     1   501  0  99.0 /System/Library/PrivateFrameworks/photoanalysisd
    5000005     1   501  0 150,0 clang a.c`;
  expect(userCores(await macTable(async () => rows)(0))).toBe(1.5);
});

it('many processes are read less often, and so are those of a present user', async () => {
  async function readsInFiveMinutes(length: number, isPresent: boolean): Promise<number> {
    let [now, reads] = [0, 0];
    const table = new Map(
      Array.from({ length }, (_, pid) => [pid, { parent: 0, cores: 0, isBackground: () => false, isGrid: () => false }]),
    );
    const read = watchLoad(
      { now: () => now, wall: () => now },
      async () => ((reads += 1), table),
      () => isPresent,
    );
    for (; now < 300_000; now += 1_000) await read();
    return reads;
  }
  expect([await readsInFiveMinutes(500, false), await readsInFiveMinutes(500, true), await readsInFiveMinutes(5_000, false)]).toEqual([
    30, 10, 3,
  ]);
});
