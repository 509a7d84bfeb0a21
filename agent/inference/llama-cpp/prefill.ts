import type { Token } from 'node-llama-cpp';

import type { PromptReader } from './prompt-reader.ts';
import type { GenerationRounds } from './rounds.ts';
import type { Acquired } from './sequence-pool.ts';
import type { Sequence } from './sequence.ts';
import type { MarkedPrompt } from './text/prompt-marks.ts';

/** A checkpoint, a saved copy of the model's state, must spare this many tokens from being read again to repay its cost. */
const MIN_CHECKPOINT_TOKENS = 64;
/** A long text is often sent again with another question of at most this length at its end. */
const QUESTION_TOKENS = 256;

interface PrefillOptions {
  /** Schedules the engine's batches. */
  readonly rounds: GenerationRounds;
  readonly cancelled: AbortSignal;
  /** Permits batches of several pieces. Their sizes depend on timing, and may change the rounding on a GPU. */
  readonly joinsPieces?: boolean;
  readonly reader?: PromptReader | undefined;
}

export interface Prefilled {
  /** The last piece, which is not computed yet. */
  readonly last: readonly Token[];
  /** The number of tokens that other requests have computed. */
  readonly cached: number;
}

/**
 * Appends tokens to the sequence piece by piece, and stops early on a cancellation or if the reader must replan.
 *
 * @param alone gives each piece its own batch
 */
export async function prefill(
  sequence: Sequence,
  pieces: readonly (readonly Token[])[],
  { rounds, cancelled, joinsPieces = false, reader }: PrefillOptions,
  alone = false,
): Promise<void> {
  const unread = [...pieces];
  const read = (count: number): Promise<void> => sequence.append(unread.splice(0, count).flat());
  while (unread[0] !== undefined && !cancelled.aborted) {
    if (reader?.mustReplan === true) return;
    reader?.publish();
    const rows = unread[0].length;
    // A shorter last piece keeps its own batch, because a CPU has other kernels for few rows, and an audit must round alike.
    const other = unread.findIndex(({ length }) => length !== rows);
    if (joinsPieces && rounds.takePieces !== undefined) await rounds.takePieces(rows, other < 0 ? unread.length : other, read);
    else await rounds.take(rows, () => read(1), alone);
  }
}

/**
 * If the sequence needs checkpoints, reads the prompt up to its reply, and saves one wherever a later prompt is likely to differ: after the
 * system message, where this prompt differs from the last and from related ones, before the end of a long text, and before the reply.
 */
export async function prefillCheckpoints(
  { sequence, cached, shared, reader }: Acquired,
  prompt: MarkedPrompt,
  options: PrefillOptions,
): Promise<void> {
  const { tokens, replyAt, followsUser } = prompt;
  if (!sequence.hasCheckpoints || replyAt < Math.max(cached, MIN_CHECKPOINT_TOKENS)) return;
  async function saveAt(length: number, isOfUser: boolean): Promise<void> {
    await prefill(sequence, options.rounds.piecesOf(tokens.slice(sequence.length, length)), options);
    if (sequence.length === length) await sequence.checkpoint(isOfUser);
  }
  const system = cached === 0 ? [await prompt.systemLength()] : [];
  const earlier = [shared, ...system, ...(reader?.branches ?? []), replyAt - QUESTION_TOKENS];
  let previous = cached;
  for (const length of earlier.sort((a, b) => a - b)) {
    if (length < previous + MIN_CHECKPOINT_TOKENS || length >= replyAt) continue;
    await saveAt(length, false);
    previous = length;
  }
  await saveAt(replyAt, followsUser);
}

/**
 * Reads a generation's input up to its last piece, and copies what simultaneous generations read of it.
 *
 * @param tokens the prompt, and the completion so far if it is resumed
 */
export async function prefillShared(
  acquired: Acquired,
  prompt: MarkedPrompt,
  tokens: readonly Token[],
  { rounds, cancelled }: PrefillOptions,
): Promise<Prefilled> {
  const { sequence, reader } = acquired;
  const options = { rounds, cancelled, reader, joinsPieces: true };
  let { cached } = acquired;
  for (;;) {
    cached += (await reader?.catchUp()) ?? 0;
    await prefillCheckpoints({ ...acquired, cached }, prompt, options);
    const pieces = rounds.piecesBeforeAnswer(tokens.slice(sequence.length));
    const last = pieces.pop() ?? [];
    await prefill(sequence, pieces, options);
    reader?.publish();
    if (reader?.mustReplan !== true) return { last, cached };
  }
}

/** Reads a deterministic generation's input up to its last piece. It rereads its earlier tokens one by one, to round as before. */
export async function prefillExactly(
  sequence: Sequence,
  prompt: readonly Token[],
  before: readonly Token[],
  { rounds, cancelled }: PrefillOptions,
): Promise<Prefilled> {
  const pieces = [...rounds.piecesOf(prompt), ...before.map((token) => [token])];
  const last = pieces.pop() ?? [];
  await prefill(sequence, pieces, { rounds, cancelled }, true);
  return { last, cached: 0 };
}
