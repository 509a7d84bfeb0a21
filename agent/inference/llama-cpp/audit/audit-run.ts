import type { Token } from 'node-llama-cpp';

import type { GenerationRequest } from '#contract/inference/generation.ts';
import { positionSeed, type SamplingOptions } from '#contract/inference/sampling.ts';
import { textDigestOf, tokensDigestOf } from '#contract/receipts/answer-receipt.ts';
import { sha256 } from '#runtime/identity/digest.ts';

import type { TaskValues } from '../../host-protocol.ts';
import { PenaltyHistory } from '../../penalty-history.ts';
import { type Distribution, isPenalised } from '../../token-sampler.ts';
import { wholeText } from '../text/answer-text.ts';
import { type AuditTask, createReplay, type ReplayOptions } from './audit-replay.ts';
import { unexplained } from './audit-rounding.ts';
import type { LoadedModel } from '../loaded-model.ts';
import { Failure } from '../failure.ts';
import { distanceBetween, type LastToken, lastLikelihoods } from '../last-likelihoods.ts';
import { prefill, prefillCheckpoints } from '../prefill.ts';
import type { MarkedPrompt } from '../text/prompt-marks.ts';
import type { PromptTokens } from '../text/prompt.ts';
import { MAX_EXACT_ROWS, type GenerationRounds } from '../rounds.ts';
import type { Row, Sequence } from '../sequence.ts';
import type { SequencePool } from '../sequence-pool.ts';
import { distributionSettings, samplerSettings } from '../token-source.ts';

export interface AuditOptions extends ReplayOptions {
  readonly pool: SequencePool;
  readonly tenant: string | undefined;
  /** Tokenizes the prompt, and checks that it fits the context together with the completion. @throws Failure */
  readonly promptOf: (request: GenerationRequest) => Promise<MarkedPrompt>;
  readonly cancelled: AbortSignal;
  /** Schedules the engine's batches. */
  readonly rounds: GenerationRounds;
  /** Adds to the number of input tokens. */
  readonly count: (tokens: number) => void;
  readonly values: (values: TaskValues) => void;
}

/** The maximum total size of the distributions in memory. Each has one entry per token of the vocabulary. */
const MAX_DISTRIBUTION_ENTRIES = 4_000_000;

/** The number of distributions that may be requested in one batch. */
export function distributionsAtOnce(loaded: LoadedModel): number {
  const vocabulary = vocabularyOf(loaded);
  return Math.max(1, Math.min(MAX_EXACT_ROWS, Math.floor(MAX_DISTRIBUTION_ENTRIES / vocabulary)));
}

/**
 * Replays a completion after its prompt, and reports a gap for each position: how far the token is from what this model would have chosen
 * with the request's filters, penalties, biases, grammar and seed. Positions are computed in batches, so this costs much less than
 * generating. The last gap checks the end, which exposes a truncated completion.
 *
 * The engine's sampler draws at each position with the original seed, and usually gets the same token. Only if it gets another is the
 * position computed again for its full distribution, because reading that takes longer than the forward pass.
 */
export async function audit(given: AuditTask, options: AuditOptions): Promise<void> {
  const { loaded, pool, cancelled, rounds, count, values } = options;
  const { kvCache = 'f16' } = loaded.options;
  // Cache types differ by more than an altered token does, so a comparison across them would prove nothing.
  if (kvCache !== (given.kvCache ?? 'f16')) throw new Failure('UNSUPPORTED', `this replica has another KV cache type, ${kvCache}`);
  // The two ways to compute attention round differently, and the audited device must not get a strike for that.
  if (!loaded.model.flashAttentionSupported && given.hasNewAttention !== true)
    throw new Failure('UNSUPPORTED', 'this replica uses flash attention for the model, and the audited replica did not');
  const task = withKnownTokens(given, loaded);
  // A completion that reached the token limit makes no claim about what follows its last token.
  const read = task.outcome === 'length' ? task.tokens.slice(0, -1) : task.tokens;
  const marked = await options.promptOf({ ...task.request, resume: { tokens: read, textLength: 0 } });
  const { tokens: prompt, place } = marked;
  count(prompt.length + task.tokens.length);
  const replay = createReplay(task, options, { tokens: prompt, place });
  const sampler = samplerOf(task, prompt);
  const acquired = await pool.acquire(prompt, options.tenant, false);
  const { sequence } = acquired;
  try {
    // Read the prompt in the pieces of a generation, so that the rounding is the same on a CPU. A GPU's also depends on the batch.
    await prefillCheckpoints(acquired, marked, options);
    const before = rounds.piecesOf(prompt.slice(sequence.length));
    const lastPromptPiece = before.pop() ?? [];
    await prefill(sequence, before, options);
    for (const piece of piecesOf(lastPromptPiece, read, distributionsAtOnce(loaded))) {
      if (cancelled.aborted) break;
      const start = sequence.length;
      const drawn = await drawTokens(sequence, piece, sampler, options);
      const doubtful = drawn.flatMap((token, n) => (token !== null && replay.expects(piece.from + n, token) ? [] : [n]));
      if (doubtful.length > 0 && sequence.length > start) await sequence.truncate(start, cancelled);
      const raw = await distributions(sequence, piece, { ...sampler, places: doubtful }, options);
      const deviations = drawn.map((token, n) => replay.gap(token, raw.get(n)));
      const gaps = await unexplained('place', deviations, sequence, options);
      values({ from: piece.from, gaps, ...(piece.from === 0 ? digestsOf(task, { tokens: prompt, place }, loaded) : {}) });
    }
    if (read.length < task.tokens.length && !cancelled.aborted) values({ from: task.tokens.length, gaps: [0] });
    const last = lastTokenOf(prompt, task);
    if (task.likelihoods !== undefined && last !== undefined && !cancelled.aborted) {
      const own = await lastLikelihoods(sequence, last, rounds);
      const distance = own === undefined ? 0 : distanceBetween(task.likelihoods, own);
      values({ from: task.tokens.length + 1, gaps: await unexplained('likelihoods', [distance], sequence, options) });
    }
    pool.release(sequence);
  } catch (error) {
    await pool.discard(sequence);
    throw error;
  }
}

function vocabularyOf({ model }: LoadedModel): number {
  return model.fileInfo.metadata.tokenizer?.ggml?.tokens.length ?? 1;
}

/** Replaces tokens outside the vocabulary with the end token, which fails the audit. Refusing the task would let any fraud escape. */
function withKnownTokens(task: AuditTask, loaded: LoadedModel): AuditTask {
  const vocabulary = vocabularyOf(loaded);
  return { ...task, tokens: task.tokens.map((token) => (token < vocabulary ? token : (loaded.model.tokens.eos ?? 0))) };
}

function digestsOf(
  { request, tokens, textFrom }: AuditTask,
  read: PromptTokens,
  loaded: LoadedModel,
): Pick<TaskValues, 'prompt' | 'texts'> {
  const prompt = tokensDigestOf(read.tokens, sha256);
  const text = wholeText(tokens, { loaded, request, place: read.place });
  return { prompt, texts: [textDigestOf(text.slice(0, textFrom), sha256), textDigestOf(text.slice(textFrom), sha256)] };
}

function lastTokenOf(prompt: readonly Token[], { tokens }: AuditTask): LastToken | undefined {
  const token = tokens.at(-1);
  return token === undefined ? undefined : { token: token as Token, at: prompt.length + tokens.length - 1 };
}

/** The tokens of one batch. */
interface Piece {
  readonly tokens: readonly Token[];
  /** The number of leading prompt tokens whose predictions are not needed. */
  readonly unread: number;
  /** The position in the completion that the first needed row predicts. */
  readonly from: number;
}

/** Splits the prompt's last piece and the completion into batches of similar length, because two rows take as long as ten. */
function piecesOf(last: readonly Token[], answer: readonly number[], max: number): Piece[] {
  const tokens = answer.map((token) => token as Token);
  const rows = last.length + tokens.length;
  const rowsPerPiece = Math.ceil(rows / Math.ceil(rows / max));
  const answerRowsInFirst = Math.max(0, rowsPerPiece - last.length);
  const pieces: Piece[] = [{ tokens: [...last, ...tokens.slice(0, answerRowsInFirst)], unread: last.length - 1, from: 0 }];
  for (let at = answerRowsInFirst; at < tokens.length; at += rowsPerPiece)
    pieces.push({ tokens: tokens.slice(at, at + rowsPerPiece), unread: 0, from: at + 1 });
  return pieces;
}

/** The state of the completion's sampler at each position. */
interface Sampler {
  readonly sampling: SamplingOptions;
  readonly historyAt: (position: number) => PenaltyHistory;
}

function samplerOf({ request: { sampling }, tokens }: AuditTask, prompt: readonly number[]): Sampler {
  const hasPenalty = isPenalised(sampling) || sampling.repetition !== undefined;
  return { sampling, historyAt: (position) => new PenaltyHistory(sampling, prompt, hasPenalty ? tokens.slice(0, position) : []) };
}

/** The token that the engine's sampler draws at each position of a piece, or null if no token is left to draw. */
async function drawTokens(
  sequence: Sequence,
  { tokens, unread, from }: Piece,
  { sampling, historyAt }: Sampler,
  { rounds }: AuditOptions,
): Promise<(number | null)[]> {
  const read = tokens.slice(unread);
  const rows = read.map((token, n): Row => {
    const seed = positionSeed(sampling.seed, from + n);
    return { token, read: { result: 'token', sampler: samplerSettings({ ...sampling, seed }, historyAt(from + n)) } };
  });
  const unneeded = tokens.slice(0, unread).map((token) => ({ token }));
  const results = await rounds.take(tokens.length, () => sequence.predict([...unneeded, ...rows]), true);
  return rows.map((_, n) => results[unread + n]?.token ?? null);
}

/** Computes a piece and returns the full distributions at the given positions. */
async function distributions(
  sequence: Sequence,
  { tokens, unread, from }: Piece,
  { sampling, historyAt, places }: Sampler & { readonly places: readonly number[] },
  { rounds }: AuditOptions,
): Promise<ReadonlyMap<number, Distribution>> {
  if (places.length === 0) return new Map();
  const rows = tokens.map((token, n): Row => {
    if (!places.includes(n - unread)) return { token };
    return { token, read: { result: 'distribution', sampler: distributionSettings(sampling, historyAt(from + n - unread)) } };
  });
  const results = await rounds.take(rows.length, () => sequence.predict(rows), true);
  return new Map(
    places.map((place) => {
      const raw = results[unread + place]?.distribution;
      if (raw === undefined) throw new Error('the engine left a token out');
      return [place, raw];
    }),
  );
}
