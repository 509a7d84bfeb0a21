import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';

import { beforeEach, expect, it, onTestFinished } from 'vitest';

import { inhibitorsOf } from '#agent/control/inhibitors.ts';
import { watchOwner } from '#agent/telemetry/owner.ts';
import { watchWindowsHost } from '#agent/telemetry/wsl.ts';
import { checkIdleDetection } from '#bin/doctor/sensors.ts';
import { realHost } from '#runtime/host.ts';
import { isAlive } from '#runtime/os/processes.ts';
import { systemTree } from '#tests/support/system-tree.ts';

/** PowerShell for Linux runs the agent's script against doubles of the libraries of Windows, which read their values from files. */

const DOUBLES = `
#include <stdio.h>
#include <time.h>
#include <unistd.h>
static int info[5];
static int get(char *name) { int n = 0; FILE *f = fopen(name, "r"); if (f) { fscanf(f, "%d", &n); fclose(f); } return n; }
int GetLastInputInfo(unsigned *input) { struct timespec t; clock_gettime(CLOCK_MONOTONIC, &t); input[1] = (t.tv_sec - 1 - get("idle")) * 1000; return input[0] == 8; }
int WTSGetActiveConsoleSessionId() { return getsid(0) + get("switched"); }
int CallNtPowerInformation(int level, void *in, int size, int *state) { *state = get("required"); return level != 16; }
int GetNetworkConnectivityHint(int *hint) { hint[1] = 2; return 0; }
int WTSQuerySessionInformationW(void *server, int id, int kind, int **out) { info[4] = !get("locked"); *out = info; return kind == 25; }
void WTSFreeMemory() {}
int SetThreadExecutionState(unsigned state) { FILE *f = fopen("awake", "w"); fprintf(f, "%x %d", state, getpid()); return !fclose(f); }`;
const soon = <T>(read: () => T) => expect.poll(read, { timeout: 40_000 });
let tree: Awaited<ReturnType<typeof systemTree>>;

beforeEach(async () => {
  tree = await systemTree({ 'proc/sys/kernel/osrelease': '6.6.87.2-microsoft-standard-WSL2', 'doubles.c': DOUBLES, awake: '' });
  const program = `#!/bin/sh\ncd '${tree.root}'; POWERSHELL_TELEMETRY_OPTOUT=1 LD_LIBRARY_PATH=$PWD exec '${process.env['CORPGRID_POWERSHELL'] ?? 'pwsh'}' "$@"`;
  tree.write({ 'mnt/c/Windows/System32/WindowsPowerShell/v1.0/powershell.exe': program });
  const build = 'gcc -shared -fPIC doubles.c && for name in user32 kernel32 powrprof iphlpapi wtsapi32; do ln a.out $name.so; done';
  execFileSync('sh', ['-c', build], { cwd: tree.root });
});

it('an agent in WSL sees the user of Windows', { timeout: 120_000 }, async () => {
  // The clock is fixed, so that the load of the real machine is not sampled.
  const clock = { now: () => 0, wall: () => 0 };
  const wsl = watchWindowsHost(realHost().clock, tree.root);
  onTestFinished(() => wsl?.stop());
  const user = watchOwner({ clock, platform: 'linux', root: tree.root, wsl });
  for (const [name, value, owner] of [
    ['idle', 0, 'present'],
    ['idle', 301, 'away'],
    ['required', 2, 'present'],
    ['locked', 1, 'away'],
    ['switched', 1, 'unknown'],
  ] as const) {
    tree.write({ [name]: String(value) });
    await soon(() => user.read()).toBe(owner);
  }
  expect(wsl?.read()?.isMetered).toBe(true);
  expect(await checkIdleDetection({ platform: 'linux', root: tree.root })).toMatchObject({ detail: expect.stringContaining('PowerShell') });
});

it('an agent in WSL keeps Windows awake until it lets go', { timeout: 120_000 }, async () => {
  const lost: string[] = [];
  const release = (await inhibitorsOf('linux', tree.root)(0))['system']?.((reason) => lost.push(reason));
  const call = () => readFileSync(`${tree.root}/awake`, 'utf8').split(' ');
  await soon(() => call()[0]).toBe('80000001');
  release?.();
  await soon(() => isAlive(Number(call()[1]))).toBe(false);
  expect(lost).toEqual([]);
});
