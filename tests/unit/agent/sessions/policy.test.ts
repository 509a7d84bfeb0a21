import { describe, expect, it, vi } from 'vitest';

import { watchInstalls } from '#agent/drivers/process/sessions/install-hints.ts';
import { MemoryGuard } from '#agent/drivers/process/memory-guard.ts';
import { MIB } from '#contract/primitives.ts';
import { commandDriver } from '#tests/support/command-driver.ts';
import { holdMemory, plainSession } from '#tests/support/plain-session.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';

describe.runIf(hasFullSandbox)('the memory of a session', () => {
  const { run, reasonOf } = commandDriver();
  const limits = { memoryMiB: 32 };
  const growth = { maxMiB: 1_024, availableBytes: () => 128 * MIB };

  it('grows while the machine has it, and then only the largest process ends', async () => {
    const script = `${holdMemory(40)} & ${holdMemory(200)}; echo $?; kill $!; wait $!; echo $?; grep MemTotal /proc/meminfo`;
    const { output, stderr } = await run({ run: script, limits, process: { session: plainSession({ growth }) } });
    expect(output).toMatch(/^137\n143\nMemTotal: +1048576 kB/);
    expect(stderr).toContain('more than the 128 MiB of memory that its machine could give, so its largest process (perl) was killed');
  });

  it('stays within a given limit', async () => {
    const { output, stderr } = await run({ run: `${holdMemory(64)}; echo $?`, limits, process: { session: plainSession() } });
    expect([output, stderr]).toEqual(['137\n', expect.stringContaining('more than its memory limit of 32 MiB')]);
  });

  it('cannot be filled by files in /dev/shm, which no kill would free', async () => {
    const { output } = await run({
      run: 'head -c 200M /dev/zero >/dev/shm/a; du -m /dev/shm/a',
      limits,
      process: { session: plainSession({ growth }) },
    });
    expect(output).toBe('16\t/dev/shm/a\n');
  });

  it('fails the session if its server is the largest process', async () => {
    const process = { session: plainSession({ growth }) };
    expect(await reasonOf({ run: `exec ${holdMemory(200)}`, limits, process })).toContain('exceeded its memory limit of 128 MiB');
  });
});

it('a session that did not cause a shortage loses a process only if the shortage lasts, and never within its reservation', () => {
  const killLargest = vi.fn(() => 'python');
  const machine = { seconds: 0, availableMiB: 0 };
  const growth = { maxMiB: 8_000, availableBytes: () => machine.availableMiB * MIB };
  const guard = new MemoryGuard({ now: () => machine.seconds * 1_000 }, { tree: { killLargest }, memoryMiB: 2_000, growth, warn() {} });
  function killsAfter(seconds: number, usedMiB: number, availableMiB: number): number {
    Object.assign(machine, { seconds, availableMiB });
    guard.sampled(usedMiB * MIB);
    return killLargest.mock.calls.length;
  }
  expect([killsAfter(20, 2_000, 0), killsAfter(40, 2_000, 0), killsAfter(50, 3_000, 8_000)]).toEqual([0, 0, 0]);
  expect([51, 59, 60].map((seconds) => killsAfter(seconds, 3_000, 2_900))).toEqual([0, 0, 1]);
});

const retry = (error: string, target = '/simple/six/') =>
  `WARNING: Retrying (Retry(total=4)) after connection broken by '${error}': ${target}`;

it.each([
  [retry("NewConnectionError('Failed to establish a new connection: [Errno -3] Temporary failure in name resolution')"), ['--allow-host']],
  [retry("ProxyError('Cannot connect to proxy.', OSError('Tunnel connection failed: 403 Forbidden'))"), ['--allow-host']],
  [`${retry('SSLError(1)')}\nThere was a problem confirming the ssl certificate: [SSL: CERTIFICATE_VERIFY_FAILED]`, ['--cert']],
  ['× This environment is externally managed', ['--pip']],
  [retry('NewConnectionError()', '/api/data'), []],
  ['ERROR: No matching distribution found for sixx', []],
])('names the options that allow an installation once: %s', (text, options) => {
  const warnings: string[] = [];
  const shown = watchInstalls((warning) => warnings.push(warning));
  for (const form of [JSON.stringify({ text }), text]) shown(Buffer.from(form));
  expect(warnings).toEqual(options.map((option) => expect.stringContaining(option)));
});
