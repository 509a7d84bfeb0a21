/** Runs in a cgroup that is killed as a whole. Gives each of `MEMORY_HOGS` all the memory that an agent would offer, and prints its end. */
import { mkdtempDisposableSync } from 'node:fs';

import { createProcessDriver } from '#agent/drivers/process/process-driver.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { usableMemoryBytes } from '#agent/telemetry/group-kill.ts';
import { MIB } from '#contract/primitives.ts';
import { realHost } from '#runtime/host.ts';

import { MEMORY_HOGS } from './memory-hogs.ts';
import { runCommand } from './run-command.ts';

using folder = mkdtempDisposableSync('/tmp/agent-');
const { sandbox } = await findSandbox();
const driver = createProcessDriver({ host: realHost(), sandbox, gpus: null, trialFolder: folder.path });
const limits = { memoryMiB: usableMemoryBytes() / MIB, timeoutSeconds: 200 };
for (const [name, program] of Object.entries(MEMORY_HOGS)) {
  const { result } = await runCommand(driver, folder.path, { run: ['python3', '-c', program], limits });
  process.stdout.write(`${sandbox.grade}, ${name}: ${'reason' in result ? result.reason : ''}\n`);
}
await driver.close();
