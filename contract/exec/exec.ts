import { z } from 'zod';

import { LogStream } from '../agent/attempt-report.ts';
import { Fence, MAX_SHARDS, Sha256 } from '../primitives.ts';
import { Ports } from './publish.ts';

/** A command in the sandbox of a running shard (decision 0105): its requests in the API, and their messages on the agent link. */

export const MAX_INPUT_BYTES = 65_536;
/** How long a request within a session (an `ExecStep`) waits before it returns `pending`. */
export const EXEC_WAIT_MS = 20_000;
/** The agent ends a session that has had no request for this long. */
export const EXEC_IDLE_MS = 120_000;

const Cells = z.int().min(1).max(10_000);
const TerminalSize = z.strictObject({ columns: Cells, rows: Cells });
export type TerminalSize = z.infer<typeof TerminalSize>;

const Argument = z.string().regex(/^[^\0]*$/, 'an argument cannot contain a NUL character');
const Command = z.array(Argument).refine((words) => words.join(' ').length <= 100_000, 'the command is longer than 100,000 characters');
/** The default `command` is bash, or sh if bash is missing. With a `terminal` in place of pipes, all its output is `stdout`. */
const ExecCommand = z.strictObject({ command: Command.optional(), terminal: TerminalSize.optional() });
export type ExecCommand = z.infer<typeof ExecCommand>;

/** The default `shard` is the first one that is running. */
export const ExecRequest = ExecCommand.extend({ shard: z.int().min(0).max(MAX_SHARDS).optional() });
export type ExecRequest = z.infer<typeof ExecRequest>;

/** `runsAgain`: the job verifies its results, so this attempt's result is discarded and the shard runs again. */
export const ExecStarted = z.object({ session: z.string(), shard: z.int(), deviceName: z.string(), runsAgain: z.boolean() });
export type ExecStarted = z.infer<typeof ExecStarted>;

const InputBytes = z.base64().max(4 * Math.ceil(MAX_INPUT_BYTES / 3));
/** Reads and writes are each numbered from 0, and the last one can be repeated. A write of null ends the input. */
export const ExecStep = z.discriminatedUnion('action', [
  z.strictObject({ action: z.literal('read'), number: z.int().nonnegative() }),
  z.strictObject({ action: z.literal('write'), number: z.int().nonnegative(), base64: InputBytes.nullable() }),
  z.strictObject({ action: z.literal('resize'), terminal: TerminalSize }),
  z.strictObject({ action: z.enum(['keep', 'close']) }),
]);
export type ExecStep = z.infer<typeof ExecStep>;

/** A read gets `output`, or after all of it the `exitCode`. `pending`: the step is not done yet, and must be repeated. */
export const ExecResult = z.strictObject({
  output: z.strictObject({ stream: LogStream, base64: z.base64() }).optional(),
  exitCode: z.int().min(0).max(255).optional(),
  pending: z.literal(true).optional(),
});

const Refusal = z.enum([
  'forbidden',
  'not-running',
  'suspended',
  'busy',
  'unknown',
  'out-of-order',
  'ended',
  'not-linux',
  'own-sandbox',
  'proxy-port',
]);
export type ExecRefusal = z.infer<typeof Refusal>;
const ExecAnswer = ExecResult.extend({ refusal: Refusal.optional() });
export type ExecAnswer = z.infer<typeof ExecAnswer>;

/** Carries out the steps of one session. */
export type ExecChannel = (step: ExecStep) => Promise<ExecAnswer>;

/** Without `start`, the first kind only asks whether the agent would refuse. With `ports`, it publishes those and runs no command. */
const ExecOrder = z.union([
  z.strictObject({
    fence: Fence,
    ports: Ports.optional(),
    start: ExecCommand.extend({ session: Sha256, runsAgain: z.boolean() }).optional(),
  }),
  z.strictObject({ session: Sha256, step: ExecStep }),
]);
export type ExecOrder = z.infer<typeof ExecOrder>;

export const ExecMessage = z.strictObject({ type: z.literal('exec'), request: z.string().max(40), order: ExecOrder });
export const ExecReplyMessage = z.strictObject({ type: z.literal('execReply'), request: z.string().max(40), answer: ExecAnswer });
