import type { ChildProcess } from 'node:child_process';
import path from 'node:path';

import { z } from 'zod';

import { parseLine, verdictOf } from '../child-verdict.ts';
import { completeOutput, type Outcome } from '../complete-output.ts';
import type { Driver, DriverRequest, Place } from '../driver.ts';
import { runConfined } from '../run-confined.ts';
import type { AttemptRequest } from './attempt-protocol.ts';
import { CHILD, childCommand } from './child-command.ts';

/**
 * Runs WebAssembly modules, each attempt in a process of its own.
 *
 * The process gets an empty environment, no shared descriptor but three pipes, and Node's permission model: it may read
 * its own program, the module and the input, and write the output. That is a second line; the first is that a
 * module can call nothing but our WASI (`wasi.ts`), and the third, where this machine has one, the operating system's sandbox. It dies with the agent (`lifeline.ts`), by SIGKILL when its time is
 * up, and when it is told to stop. The module is checked and bounded inside the process (`validateModule`), so hostile
 * bytes are never parsed where the agent's key is.
 *
 * Determinism: a job must not let the bits of a NaN reach its output (test with `x != x` and write a value of your own);
 * they are the one thing that differs between processors.
 */
export function createWasmDriver(place: Place): Driver {
  return {
    kind: 'wasm',
    fingerprint: () => Promise.resolve({ state: 'healthy' }),
    run: (request) => completeOutput(request, () => runChild(place, request)),
  };
}

const MadeCheckpoint = z.strictObject({ checkpoint: z.number().int().min(1).max(1_000_000), steps: z.number().int().min(1) });

/** Node itself takes about 100 MiB; the optimizing compiler of a large module some hundreds more. */
const PROCESS_OVERHEAD_MIB = 768;
const VERDICT_BYTES = 64 * 1024;

/** Starts the child, tells it what to do, and answers when it is gone. */
async function runChild(place: Place, request: DriverRequest): Promise<Outcome> {
  let answer = (): string => '';
  const ended = await runConfined(place, childCommand(CHILD, request), request, (child) => {
    answer = readLines(child.stdout, request.checkpoints);
    child.stdin?.write(`${JSON.stringify(attemptOf(request))}\n`);
    request.checkpoints?.started?.(() => {
      if (child.stdin?.writable === true) child.stdin.write('\n');
    });
  });
  const verdict = verdictOf(answer(), ended);
  return verdict.ok ? { ok: true, seconds: ended.seconds } : verdict;
}

function attemptOf({ modulePath, args, inputPath, outputPath, limits, checkpoints }: DriverRequest): AttemptRequest {
  const { memoryMiB, outputMiB } = limits;
  const request = { modulePath, args, inputPath, outputPath, memoryMiB, outputMiB, processMiB: memoryMiB + PROCESS_OVERHEAD_MIB };
  if (checkpoints === undefined) return request;
  const { made: _made, started: _started, ...order } = checkpoints;
  return { ...request, checkpoints: order };
}

/** Tells of checkpoints as they come, and keeps the verdict: the first line that is of none. Its bound is for one line. */
function readLines(stream: ChildProcess['stdout'], checkpoints: DriverRequest['checkpoints']): () => string {
  let text = '';
  let made = 0;
  stream?.setEncoding('utf8');
  stream?.on('data', (chunk: string) => {
    if (text.length < VERDICT_BYTES) text += chunk;
    if (checkpoints === undefined) return;
    for (let end = text.indexOf('\n'); end >= 0; end = text.indexOf('\n')) {
      const line = parseLine(MadeCheckpoint, text.slice(0, end));
      // In order, and under the name that it must have: the child says a number and never a path.
      if (line === null || line.checkpoint !== made + 1) return;
      made = line.checkpoint;
      text = text.slice(end + 1);
      checkpoints.made(path.join(checkpoints.folder, String(made)), line.steps);
    }
  });
  return () => text;
}
