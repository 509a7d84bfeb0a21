import { mkdir, open, readFile, rm, stat } from 'node:fs/promises';
import path from 'node:path';

import { inputRoom } from '#agent/bundle/disk-room.ts';
import { appendObject, hashFile } from '#agent/bundle/fetch-object.ts';
import { inputParts } from '#agent/bundle/input-parts.ts';
import { cachedObject } from '#agent/bundle/object-cache.ts';
import { AddressError, type Transfer, TransferError } from '#agent/bundle/transfer.ts';
import type { DriverResult, JobRunner, RunningProcess } from '#agent/drivers/driver.ts';
import { mostCheckpointBytes } from '#agent/drivers/wasm/checkpoint-file.ts';
import { isSystemError } from '#agent/drivers/wasm/standard-streams.ts';
import type { RunCommand, VoteMessage } from '#contract/agent/agent-link.ts';
import { INLINE_LIMIT, fenceText, type Body, type ObjectRef } from '#contract/primitives.ts';
import { voteBytes } from '#contract/receipts/receipt.ts';
import { defineActor, type Timer } from '#runtime/actor/actor.ts';
import type { Log } from '#runtime/observe/log.ts';
import { diskOf } from '#runtime/os/disk-space.ts';

import { AttemptProtocol, type AttemptOwner, type FinishedAttempt } from './attempt.protocol.ts';
import { createCheckpointKeeper } from './checkpoint-keeper.ts';
import type { VoteSigner } from './vote-signer.ts';

/** Reasons cross the wire and are shown to people. */
const REASON_LIMIT = 2_000;

/** Whoever wants the machine back has it within a second, and most modules make a checkpoint in less. */
const LAST_STEPS_MS = 500;

export interface AttemptArgs {
  readonly command: RunCommand;
  readonly owner: AttemptOwner;
  readonly runner: JobRunner;
  readonly signer: VoteSigner;
  readonly gridUrl: () => string;
  readonly cacheFolder: string;
  readonly workFolder: string;
  readonly log: Log;
}

/**
 * fetching ──▶ running ──▶ voted | failed
 *
 * Stopping it at any point ends the driver's process and removes the attempt's folder.
 */
export const attemptActor = defineActor({
  protocol: AttemptProtocol,
  start(context, args: AttemptArgs) {
    const { command, owner } = args;
    const { fence, job, shard } = command;
    const folder = path.join(args.workFolder, fenceText(fence));
    const outputPath = path.join(folder, 'output');
    const abort = new AbortController();
    const transfer: Transfer = {
      gridUrl: args.gridUrl(),
      signal: abort.signal,
      after: (ms, run) => context.after(ms, run),
      random: () => context.random(),
    };
    const keeper = createCheckpointKeeper({
      fence,
      transfer,
      tell: (message) => owner.checkpoint(message),
      pipe: (work, then) => context.pipe(work, then),
      warn: (error) => args.log.warn({ job, shard, error }, 'a checkpoint was not kept'),
    });
    let makeCheckpoint = (): void => undefined;
    let running: RunningProcess | null = null;
    /** Set while it shall stand still. */
    let standing: Timer | null = null;
    let finished = false;

    context.onStop(async () => {
      abort.abort();
      await rm(folder, { recursive: true, force: true });
    });

    async function execute(): Promise<{ output: ObjectRef; seconds: number }> {
      await mkdir(folder, { mode: 0o700 });
      const inputPath = path.join(folder, 'input');
      await writeInput(inputPath);
      // Last: the cache holds it for a while only, and an input may be long in coming.
      const modulePath = await cachedObject(command.module, { folder: args.cacheFolder, now: () => context.clock.wall() }, transfer);
      const result = await run(modulePath, inputPath);
      if (!result.ok) throw new Error(result.reason);
      const { size } = await stat(outputPath);
      return { output: { sha256: await hashFile(outputPath), size }, seconds: result.seconds };
    }

    async function run(modulePath: string, inputPath: string): Promise<DriverResult> {
      const { kind, limits, kernel, checkpoint } = command;
      const started = (process: RunningProcess): void => {
        running = process;
        if (standing !== null) process.pause();
      };
      const request = { kind, modulePath, args: command.args, inputPath, outputPath, limits, kernel, signal: abort.signal, started };
      if (checkpoint === undefined) return args.runner.run(request);
      const kept = path.join(folder, 'checkpoints');
      await mkdir(kept, { mode: 0o700 });
      const checkpoints = {
        everyMs: checkpoint.everySeconds * 1_000,
        folder: kept,
        module: command.module.sha256,
        inputDigest: command.inputDigest,
        made: (file: string, steps: number) => void context.self.checkpointMade({ file, steps }),
        started: (makeOne: () => void) => void (makeCheckpoint = makeOne),
      };
      const from = checkpoint.from === undefined ? null : await fetchCheckpoint(checkpoint.from);
      if (checkpoint.from === undefined || from === null) return args.runner.run({ ...request, checkpoints });
      const result = await args.runner.run({ ...request, checkpoints: { ...checkpoints, from } });
      if (result.ok || result.machineFailed === true || abort.signal.aborted) return result;
      // Whatever else went wrong, nobody shall meet it again; what failed of itself fails, and its shard begins anew elsewhere.
      refuse(checkpoint.from, result.reason);
      return result.checkpointRefused === true ? args.runner.run({ ...request, checkpoints }) : result;
    }

    /** Null when it cannot be had as it was promised: the attempt begins anew then. */
    async function fetchCheckpoint(from: Body): Promise<string | null> {
      const file = path.join(folder, 'from');
      const handle = await open(file, 'wx', 0o600);
      try {
        if (from.size > mostCheckpointBytes(command.limits)) throw new TransferError('it is larger than the limits of the job');
        await appendObject(from, handle, transfer);
        return file;
      } catch (error) {
        // A full disk, a store that is away and an address that has expired say nothing against it.
        const isItsFault = error instanceof TransferError && !(error instanceof AddressError) && !isSystemError(error.cause);
        if (abort.signal.aborted || !isItsFault) throw error;
        refuse(from, error.message);
        return null;
      } finally {
        await handle.close();
      }
    }

    function refuse({ sha256, size }: Body, reason: string): void {
      args.log.warn({ job, shard, sha256, reason }, 'checkpoint refused');
      const checkpoint = { sha256, size };
      owner.checkpoint({ type: 'checkpoint', fence, event: 'refused', checkpoint, steps: 1, reason: reason.slice(0, REASON_LIMIT) });
    }

    /** The parts one after the other; each preceded by its length when the command says so. */
    async function writeInput(inputPath: string): Promise<void> {
      const file = await open(inputPath, 'wx', 0o600);
      const checkRoom = inputRoom(command, () => diskOf(folder));
      try {
        for await (const part of inputParts(command, path.join(folder, 'inputs'), transfer)) {
          await checkRoom(part);
          if (command.framed) {
            const length = Buffer.alloc(4);
            length.writeUInt32LE(part.size);
            await file.writeFile(length);
          }
          await appendObject(part, file, transfer);
        }
      } finally {
        await file.close();
      }
    }

    function fail(error: unknown): void {
      const reason = (error instanceof Error ? error.message : String(error)).slice(0, REASON_LIMIT);
      args.log.warn({ job, shard, fence: fenceText(fence), reason }, 'attempt failed');
      owner.failed({ fence, job, shard, reason });
      context.stop();
    }

    async function vote(output: ObjectRef, seconds: number): Promise<VoteMessage> {
      const claim = { job, shard, fence, module: command.module.sha256, inputDigest: command.inputDigest, output };
      const signed = await args.signer.sign(voteBytes(claim));
      const bytes = output.size <= INLINE_LIMIT ? { bytes: new Uint8Array(await readFile(outputPath)) } : {};
      return { type: 'vote', fence, job, shard, output, ...bytes, seconds, ...signed };
    }

    async function finish(): Promise<FinishedAttempt> {
      const { output, seconds } = await execute();
      finished = true;
      const made = await vote(output, seconds);
      return made.bytes === undefined ? { vote: made, output: outputPath } : { vote: made };
    }

    context.pipe(finish(), (result) => {
      if (!result.ok) return fail(result.error);
      owner.finished(result.value);
      // Else its owner stops it, once the output is out of its folder.
      if (result.value.output === undefined) context.stop();
    });

    return {
      checkpointMade(checkpoint) {
        if (!finished) keeper.made(checkpoint);
        if (standing !== null) running?.pause();
      },
      stand() {
        makeCheckpoint();
        standing = context.after(command.checkpoint === undefined ? 0 : LAST_STEPS_MS, () => running?.pause());
      },
      goOn() {
        standing?.cancel();
        standing = null;
        running?.resume();
      },
      checkpointNow() {
        makeCheckpoint();
      },
      uploadCheckpoint({ sha256, put }) {
        keeper.upload(sha256, put);
      },
      offerAgain: () => keeper.offerAgain(),
    };
  },
});
