import { chmod, open } from 'node:fs/promises';

import { MIB } from '#contract/primitives.ts';
import type { Cancellable } from '#runtime/actor/host.ts';
import { signalGroup } from '#runtime/os/process-group.ts';

import { completeOutput, type Outcome } from '../complete-output.ts';
import type { Driver, DriverRequest, Fingerprint, Place } from '../driver.ts';
import { oneLine } from '../one-line.ts';
import { type Ended, runConfined } from '../run-confined.ts';
import { watchProgram } from './watch-program.ts';

const LAST_WORDS = 1_000;
const NEEDED = 'the interpreter that its first line names, or the loader that it was linked for, has to be in /usr';

/**
 * Runs native programs, each attempt as one process in the operating system's sandbox: it reads the input as its standard input, and what it writes to its
 * standard output is the output. Both are files, so it may go back in them. It may have threads, and start no other program. A result needs exit code 0.
 */
export function createProcessDriver(place: Place): Driver {
  const fingerprint: Fingerprint = place.sandbox.takesPrograms
    ? { state: 'healthy' }
    : { state: 'undetected', reason: 'this machine has no sandbox for native programs' };
  return {
    kind: 'process',
    fingerprint: () => Promise.resolve(fingerprint),
    run: (request) => completeOutput(request, () => runProgram(place, request)),
  };
}

async function runProgram({ host, sandbox }: Place, request: DriverRequest): Promise<Outcome> {
  const { modulePath, args, inputPath, outputPath, limits } = request;
  // It came as a mere file.
  await chmod(modulePath, 0o500);
  const [input, output] = [await open(inputPath, 'r'), await open(outputPath, 'r+')];
  try {
    const files = { input: input.fd, output: output.fd };
    const bounds = { memoryMiB: limits.memoryMiB, fileMiB: limits.outputMiB };
    const program = { file: modulePath, args, cwd: '/', reads: [], writes: [], files, bounds };
    let hasTooMuch = false;
    let watch: Cancellable | undefined;
    const ended = await runConfined({ host, sandbox }, program, request, (child) => {
      if (child.pid === undefined) return;
      watch = watchProgram(host.scheduler, child.pid, limits.memoryMiB * MIB, () => {
        hasTooMuch = true;
        signalGroup(child, 'SIGKILL');
      });
    });
    watch?.cancel();
    if (hasTooMuch) return { ok: false, reason: 'the program took more memory than limits.memoryMiB allows' };
    if (ended.because !== undefined) return { ok: false, reason: ended.because };
    if (ended.code === 0) return { ok: true, seconds: ended.seconds };
    return { ok: false, reason: reasonOf(ended, (await output.stat()).size > limits.outputMiB * MIB), machineFailed: ended.machineFailed };
  } finally {
    await input.close();
    await output.close();
  }
}

function reasonOf({ how, stderr }: Ended, isTooLarge: boolean): string {
  if (isTooLarge) return 'the output is larger than limits.outputMiB';
  const [, why] = /^prlimit: failed to execute .*: (.+)$/m.exec(stderr) ?? [];
  if (why !== undefined) return `its machine cannot start the program (${oneLine(why, LAST_WORDS)}): ${NEEDED}`;
  const words = oneLine(stderr.slice(-LAST_WORDS), LAST_WORDS);
  return oneLine(`the program ended with ${how}${words === '' ? '' : `; its stderr ends: ${words}`}`);
}
