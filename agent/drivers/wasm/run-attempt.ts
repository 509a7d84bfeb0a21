import path from 'node:path';

import { z } from 'zod';

import { quoteNote } from '#contract/jobs/failure-words.ts';
import type { ShardFailure } from '#contract/jobs/failure.ts';

import { factsOfExit, parseLine, parseVerdict, type Verdict, verdictOfExit } from '../child-verdict.ts';
import type { UncheckedResult } from '../complete-output.ts';
import type { DriverHost, PreparedAttempt } from '../driver.ts';
import { exceeded, outputReason, timeReason } from '../limit-reasons.ts';
import { oneLine } from '../one-line.ts';
import { OutputWriter } from '../output-writer.ts';
import { pausing } from '../pausing.ts';
import { encodeFrame, FRAME } from './attempt-protocol.ts';
import { moduleFailure, STDERR_TAIL_BYTES } from './failure-reason.ts';
import type { Runner } from './runner.ts';

const CheckpointMade = z.strictObject({ checkpoint: z.number().int().min(1).max(1_000_000), steps: z.number().int().min(1) });

const INVALID: Verdict = { ok: false, reason: 'the WASM runner sent an invalid message' };

/**
 * Runs one attempt on an idle runner: writes the output, passes on logs and checkpoints, and enforces the limits on time and output.
 * After a failure the runner has exited. After a success it is idle again, unless `runner.isAlive` is false.
 *
 * @param frames the attempt's `input` and `request` frames
 */
export async function runAttempt(host: DriverHost, runner: Runner, request: PreparedAttempt, frames: Buffer): Promise<UncheckedResult> {
  const { limits, signal, checkpoints, log } = request;
  const { child } = runner;
  const decided = Promise.withResolvers<void>();
  // The first failure counts, and overrides a success: the output may still fail to be written.
  let verdict = null as Verdict | null;
  let isSuspended = false;
  let outputBytes = 0;
  let checkpointCount = 0;
  let stderrTail = Buffer.alloc(0);

  function decide(next: Verdict | null, facts?: Partial<ShardFailure>): void {
    if (verdict?.ok !== false) {
      verdict = next ?? INVALID;
      if (facts !== undefined) request.explain?.(facts);
    }
    decided.resolve();
  }
  const fail = (reason: string, limit?: 'timeoutSeconds' | 'outputMiB'): void =>
    decide({ ok: false, reason }, limit && exceeded(limit, limits[limit]));
  const stop = (): void => fail('stopped');
  const running = pausing(host, child, limits.timeoutSeconds * 1000, () => fail(timeReason(limits), 'timeoutSeconds'));
  const output = new OutputWriter(request, (error) =>
    decide({ ok: false, reason: oneLine(`the output cannot be written: ${error.message}`), machineFailed: true }),
  );

  function receiveStdout(bytes: Buffer): void {
    log?.('stdout', bytes);
    outputBytes += bytes.length;
    if (outputBytes > limits.outputMiB * 1024 * 1024) fail(outputReason(limits), 'outputMiB');
    const drained = verdict === null ? output.write(bytes) : undefined;
    if (drained === undefined) return;
    child.stdout?.pause();
    void drained.then(() => child.stdout?.resume());
  }

  function receiveStderr(bytes: Buffer): void {
    log?.('stderr', bytes);
    stderrTail = Buffer.concat([stderrTail, bytes.subarray(-STDERR_TAIL_BYTES)]).subarray(-STDERR_TAIL_BYTES);
  }

  function receiveCheckpoint(payload: Buffer): void {
    const made = parseLine(CheckpointMade, payload.toString());
    // The runner sends the next number and never a path.
    if (checkpoints === undefined || made?.checkpoint !== checkpointCount + 1) return decide(INVALID);
    checkpointCount = made.checkpoint;
    checkpoints.made(path.join(checkpoints.folder, String(checkpointCount)), made.steps);
  }

  function receiveVerdict(payload: Buffer): void {
    const sent = parseVerdict(payload.toString());
    if (sent?.ok !== false) return decide(sent);
    const { ending: _ending, ...rest } = sent;
    const failure = moduleFailure(sent, stderrTail, limits.memoryMiB);
    decide({ ...rest, reason: oneLine(failure.message + quoteNote(failure)) }, failure);
  }

  runner.listener = {
    frame(type, payload) {
      if (verdict?.ok === true) decide(INVALID);
      else if (type === FRAME.stdout) receiveStdout(payload);
      else if (type === FRAME.stderr) receiveStderr(payload);
      else if (type === FRAME.checkpoint) receiveCheckpoint(payload);
      else if (type === FRAME.verdict) receiveVerdict(payload);
      else decide(INVALID);
    },
    invalid: () => decide(INVALID),
    exited: (ended) => (verdict === null ? decide(verdictOfExit(ended), factsOfExit(ended, limits)) : undefined),
  };
  signal.addEventListener('abort', stop);
  if (signal.aborted) stop();
  // The caller may keep these handles after the attempt, when the runner already serves another one.
  checkpoints?.started?.(() => {
    if (verdict === null) child.stdin?.write(encodeFrame(FRAME.checkpointNow));
  });
  child.stdin?.write(frames);
  request.started?.({
    pause() {
      if (verdict !== null) return;
      isSuspended = true;
      running.pause();
    },
    resume() {
      if (verdict !== null) return;
      isSuspended = false;
      running.resume();
    },
  });

  await decided.promise;
  const seconds = running.seconds();
  signal.removeEventListener('abort', stop);
  // The listener still receives the logs that are in the pipe. A verdict may also arrive just after the process was suspended.
  if (verdict?.ok !== true || isSuspended) await runner.stop();
  running.end();
  await output.close();
  const { bytes } = output;
  if (verdict?.ok !== true) await runner.stop();
  runner.listener = null;
  return { ...(verdict ?? INVALID), seconds, ...(verdict?.ok === true && bytes && { bytes }) };
}
