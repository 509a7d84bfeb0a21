import { setTimeout as sleep } from 'node:timers/promises';

import { AnswerReceipt, type AnswerStatement, textDigestOf } from '#contract/receipts/answer-receipt.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import type { UsageSum } from '#store/usage.ts';
import { randomFrom } from '#tests/support/gguf/random-weights.ts';

import { type Benchmark, rounded } from './benchmark.ts';
import { type Endpoint, stream, type Streamed, textOf, writtenOf } from './failover-stream/failover-stream-answer.ts';
import { CONTEXT, type Fault, FAULTS, type Fleet, MODEL, startFleet } from './failover-stream/failover-stream-fleet.ts';
import { startReader } from './failover-stream/failover-stream-reader.ts';

const MACHINES = ['a', 'b', 'c'];
const QUESTION = 'tell me of the grid';
/** The length of a completion. At half this length, one in ten ended before the fault took effect. */
const TOKENS = 800;
/** For the battery fault, a completion must last over a second, because the agent polls its power supply only that often. */
const MORE_TOKENS = 1_200;
/** The timeout for an audit, which begins as soon as its completion ends. */
const AUDITED_MS = 20_000;
/** The allowed pause, not counting the time that the next machine takes to read the prompt and the completion so far. */
const GAP_MS = 400;

type Kind = 'greedy' | 'sampled' | 'tool call' | 'JSON schema';
const KINDS: readonly Kind[] = ['greedy', 'sampled', 'tool call', 'JSON schema'];
/** Twelve digits and a comma. */
const NUMBER = { least: 100_000_000_000, most: 999_999_999_999, tokens: 13 };

/** The length limits of a list of numbers that takes about this many tokens. */
function numbersIn(tokens: number): { least: number; most: number } {
  const least = Math.round(tokens / NUMBER.tokens);
  return { least, most: least + 5 };
}

function bodyOf({ kind, seed, deterministic, logprobs, tokens }: Asked): object {
  const messages = [{ role: 'user', content: QUESTION }];
  const base = {
    model: MODEL,
    messages,
    seed,
    max_tokens: tokens,
    temperature: 0.9,
    logprobs,
    ...(deterministic ? { deterministic } : {}),
  };
  if (kind === 'greedy') return { ...base, temperature: 0 };
  if (kind === 'sampled') return { ...base, top_k: 5 };
  const { least, most } = numbersIn(tokens);
  const list = { type: 'array', minItems: least, maxItems: most, items: { type: 'integer', minimum: NUMBER.least, maximum: NUMBER.most } };
  const schema = { type: 'object', properties: { list }, required: ['list'], additionalProperties: false };
  const ending = { ...base, max_tokens: 1.5 * tokens };
  if (kind === 'JSON schema') return { ...ending, response_format: { type: 'json_schema', json_schema: { name: 'list', schema } } };
  const tools = [{ type: 'function', function: { name: 'keep', parameters: schema } }];
  return { ...ending, tools, tool_choice: { type: 'function', function: { name: 'keep' } } };
}

/** What is wrong with a completion, or null. It must equal `whole`, the run without a fault, byte for byte. */
function faultOf({ kind, logprobs, tokens: wanted }: Asked, answer: Streamed, whole: Streamed | null): string | null {
  const { content, calls, finish, completionTokens, done, error } = answer;
  if (error !== null) return error;
  if (!done) return 'the stream ended without [DONE]';
  if (kind === 'tool call') {
    const [call, ...more] = calls;
    if (call === undefined || more.length > 0 || finish !== 'tool_calls')
      return `expected one tool call, got ${JSON.stringify({ calls, finish })}`;
    if (!isList(call.arguments, wanted)) return `arguments are not valid: ${call.arguments}`;
  } else if (kind === 'JSON schema') {
    if (finish !== 'stop' || !isList(content, wanted)) return `${finish}: not valid: ${content}`;
  } else if (finish !== 'length' || completionTokens !== wanted) return `${finish} after ${completionTokens} tokens`;
  return (logprobs ? faultOfTokens(answer) : null) ?? (whole === null ? null : differenceOf(answer, whole));
}

function faultOfTokens(answer: Streamed): string | null {
  const { tokens, completionTokens } = answer;
  if (completionTokens !== tokens.length) return `${tokens.length} tokens arrived, and usage reports ${completionTokens}`;
  // A call is converted from the model's own syntax, which keeps its numbers.
  const numbers = (text: string): string => String(text.match(/\d+/g));
  if (answer.calls.length > 0)
    return numbers(writtenOf(answer)) === numbers(textOf(tokens)) ? null : 'the tool call does not match the tokens';
  // The space before the first word is not sent.
  return writtenOf(answer).trimStart() === textOf(tokens).trimStart() ? null : 'the text does not match the tokens';
}

function differenceOf(answer: Streamed, whole: Streamed): string | null {
  const text = writtenOf(answer);
  const unfailed = writtenOf(whole);
  if (text !== unfailed || textOf(answer.tokens) !== textOf(whole.tokens)) {
    let at = 0;
    while (at < text.length && text[at] === unfailed[at]) at += 1;
    return `differs from the fault-free run: at ${at} it has ${[text, unfailed].map((each) => JSON.stringify(each.slice(at, at + 20))).join(' for ')}`;
  }
  const count = (['promptTokens', 'completionTokens'] as const).find((name) => answer[name] !== whole[name]);
  return count === undefined ? null : `usage reports ${answer[count]} ${count}, and ${whole[count]} in the fault-free run`;
}

/**
 * Compares what the client received with what the last device signed, which the auditor checks against the tokens. This needs no
 * log-probabilities: text that was lost or repeated before the move shifts the signed part, and after the move changes it.
 */
function faultAgainst(statement: AnswerStatement, answer: Streamed): string | null {
  if (textDigestOf(writtenOf(answer).slice(statement.textFrom), sha256) !== statement.text)
    return 'the text is not the one that was signed';
  const count = (['promptTokens', 'completionTokens'] as const).find((name) => answer[name] !== statement[name]);
  return count === undefined ? null : `usage reports ${answer[count]} ${count}, and ${statement[count]} were signed`;
}

function isList(text: string, tokens: number): boolean {
  try {
    const { list } = JSON.parse(text) as { list: number[] };
    const isWithin = (n: number, { least, most }: ReturnType<typeof numbersIn>): boolean => Number.isInteger(n) && n >= least && n <= most;
    return isWithin(list.length, numbersIn(tokens)) && list.every((n) => isWithin(n, NUMBER));
  } catch {
    return false;
  }
}

/** The grid's verdict on a completion that another machine has recomputed. */
interface Judged {
  /** Null if the audit passed. */
  readonly objection: string | null;
  /** The number of tokens from earlier devices. 0: the completion did not move. */
  readonly movedAt: number;
}

/**
 * Waits for the grid's audit of a completion. A batched completion has no reproducible bytes, but another machine can check each token
 * given those before it.
 */
async function judge({ url, key }: Endpoint, answer: Streamed): Promise<Judged> {
  const { receipt, error } = answer;
  if (error !== null) return { objection: error, movedAt: 0 };
  const deadline = performance.now() + AUDITED_MS;
  let movedAt = 0;
  while (performance.now() < deadline) {
    const response = await fetch(`${url}/api/receipts/${receipt}`, { headers: { authorization: `Bearer ${key}` } });
    if (!response.ok) return { objection: `no receipt: ${await response.text()}`, movedAt };
    const { statement, manifest } = AnswerReceipt.parse(await response.json());
    const { audit } = manifest;
    movedAt = statement.tokensFrom;
    if (audit !== null)
      return { objection: audit.verdict === 'right' ? faultAgainst(statement, answer) : `${audit.verdict}: ${audit.why}`, movedAt };
    await sleep(50);
  }
  return { objection: 'no device audited it', movedAt };
}

const COUNTS = ['requests', 'promptTokens', 'completionTokens'] as const;
type Used = Pick<UsageSum, (typeof COUNTS)[number]>;

function usedBy({ promptTokens, completionTokens }: Streamed): Used {
  return { requests: 1, promptTokens: promptTokens ?? 0, completionTokens: completionTokens ?? 0 };
}

/** Describes each usage total that the grid has stored differently from what its clients received. */
function miscountsOf(stored: readonly Used[], got: readonly Used[]): string[] {
  return COUNTS.flatMap((count) => {
    const [theirs, ours] = [stored, got].map((all) => all.reduce((sum, used) => sum + used[count], 0));
    return theirs === ours ? [] : [`${count}: ${theirs} are stored, and the clients had ${ours}`];
  });
}

interface Outcome extends Pick<Trial, 'fault' | 'deterministic'> {
  readonly wrong: string | null;
  readonly gapMs: number;
  /** For the completion that suffered the fault; see `Judged`. */
  readonly movedAt: number;
  /** The usage of that completion, and of its run without a fault or its concurrent completions. */
  readonly used: readonly Used[];
}

/** The parameters of a completion. */
interface Asked {
  readonly kind: Kind;
  readonly seed: number;
  readonly deterministic: boolean;
  /** With log-probabilities the client sees every token, and our own sampler draws them. Without, the engine's sampler does. */
  readonly logprobs: boolean;
  readonly tokens: number;
}

interface Trial extends Asked {
  readonly number: number;
  readonly fault: Fault;
  /** The token at which the fault is injected, or the character without log-probabilities. */
  readonly at: number;
}

async function runTrial(fleet: Fleet, endpoint: Endpoint, trial: Trial): Promise<Outcome> {
  const { fault, seed, deterministic, at } = trial;
  const alone = deterministic ? await stream(endpoint, bodyOf(trial)) : null;
  // Wait for its audit, which would otherwise disturb the next completion.
  const doubt = alone === null ? null : (await judge(endpoint, alone)).objection;
  const sampled = { ...trial, kind: 'sampled' } as const;
  const company = deterministic ? [] : [1, 2].map((n) => stream(endpoint, bodyOf({ ...sampled, seed: seed + n })));
  const struck = { at: 0, repair: null as Promise<() => Promise<void>> | null };
  const answer = await stream(endpoint, bodyOf(trial), (tokens, device) => {
    if (struck.repair !== null || tokens < at || device === '') return;
    struck.at = performance.now();
    struck.repair = fleet.strike(device, fault);
  });
  const others = await Promise.all(company);
  const repair = await struck.repair;
  await repair?.();
  const { objection, movedAt } = await judge(endpoint, answer);
  const faults = [doubt, faultOf(trial, answer, alone), objection, ...others.map((other) => faultOf(sampled, other, null))];
  for (const other of others) faults.push((await judge(endpoint, other)).objection);
  const wrong = faults.find((fault) => fault !== null) ?? null;
  const used = [answer, alone, ...others].filter((each) => each !== null).map(usedBy);
  return { fault, deterministic, wrong, gapMs: gapAfter(answer.arrivals, struck.at), movedAt, used };
}

/** The longest gap in the stream after the fault. */
function gapAfter(arrivals: readonly number[], from: number): number {
  let gap = 0;
  for (const [at, time] of arrivals.entries())
    if (time >= from && from > 0) gap = Math.max(gap, time - Math.max(from, arrivals[at - 1] ?? from));
  return gap;
}

/** The pauses of the completions that moved, less the time to read each up to the move, in ascending order. */
async function pausesBesideReading(fleet: Fleet, moved: readonly Outcome[]): Promise<number[]> {
  const reader = await startReader(fleet.model, QUESTION, CONTEXT);
  try {
    // A warm-up, so that the code is compiled.
    for (const deterministic of [false, true]) await reader.read(100, deterministic);
    const pauses: number[] = [];
    for (const { gapMs, movedAt, deterministic } of moved) pauses.push(gapMs - (await reader.read(movedAt, deterministic)));
    return pauses.sort((a, b) => a - b);
  } finally {
    await reader.end();
  }
}

/** A quantile of sorted values. */
function quantile(sorted: readonly number[], share: number): number {
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? Number.NaN;
}

export const failoverStream: Benchmark = {
  about: 'lost tokens and the pause of streams whose machine is killed, disconnected, drained or reclaimed by its user',
  inParts: true,
  async run({ quick, note, share }) {
    const trials = quick ? trialsOf(1) : [...share(trialsOf(200)), ...share(deadLinesOf(2 * KINDS.length))];
    const fleet = await startFleet(MACHINES);
    try {
      const { key, id } = (await fleet.grid.client.post('/api/keys', { name: 'bench', tenant: 'bench' })) as { key: string; id: string };
      const endpoint: Endpoint = { url: fleet.grid.url, key };
      const outcomes: Outcome[] = [];
      for (const trial of trials) {
        const outcome = await runTrial(fleet, endpoint, trial);
        const remark = remarkOn(outcome);
        if (remark !== null) {
          const { number, kind, fault, at, deterministic, logprobs } = trial;
          const how = `${deterministic ? 'alone' : 'batched'}, ${logprobs ? 'with' : 'without'} logprobs`;
          note(`${number}: ${kind}, ${fault} at ${at}, ${how}: ${remark}`);
        }
        const done = outcomes.push(outcome);
        if (done % 20 === 0) note(`${done} of ${trials.length} rounds, ${outcomes.filter(({ wrong }) => wrong === null).length} right`);
      }
      const kills = outcomes.filter(({ fault }) => fault !== 'line dead');
      const moved = kills.filter(({ movedAt }) => movedAt > 0);
      const gaps = moved.map(({ gapMs }) => gapMs).sort((a, b) => a - b);
      const pauses = await pausesBesideReading(fleet, moved);
      const stored = (await fleet.grid.client.get(`/api/usage?key=${id}`)) as Used[];
      const got = outcomes.flatMap(({ used }) => used);
      const miscounts = miscountsOf(stored, got);
      for (const miscount of miscounts) note(miscount);
      const figures = {
        kills: kills.length,
        moved: moved.length,
        right: kills.filter(({ wrong }) => wrong === null).length,
        countedOnce: miscounts.length === 0 ? 1 : 0,
        gapP50Ms: rounded(quantile(gaps, 0.5)),
        gapP95Ms: rounded(quantile(gaps, 0.95)),
        gapWorstMs: rounded(quantile(gaps, 1)),
        gapBesideReadingP95Ms: rounded(quantile(pauses, 0.95)),
        ...Object.fromEntries(
          FAULTS.filter((fault) => kills.some((kill) => kill.fault === fault)).map((fault) => [
            `${fault}: gap p95 ms`,
            rounded(p95(outcomes, fault)),
          ]),
        ),
        ...deadLineFigures(outcomes.filter(({ fault }) => fault === 'line dead')),
      };
      return {
        figures,
        ratios: { 'right/kills': rounded(figures.right / figures.kills), 'moved/kills': rounded(figures.moved / figures.kills) },
        targets: {
          'right/kills': { atLeast: 1 },
          // The other completions ended before the fault was detected.
          'moved/kills': { atLeast: 0.95 },
          deadLinesMovedAndRight: { atLeast: figures.deadLines },
          countedOnce: { atLeast: 1 },
          gapBesideReadingP95Ms: { atMost: GAP_MS },
        },
        absent: {},
      };
    } finally {
      await fleet.end();
    }
  },
};

function trialsOf(count: number): readonly Trial[] {
  const random = randomFrom(2_026);
  return Array.from({ length: count }, (_, n) => {
    const kind = KINDS[n % KINDS.length] ?? 'greedy';
    const fault = FAULTS[n % FAULTS.length] ?? 'host killed';
    // Half of the trials are deterministic, spread over all kinds and faults.
    const deterministic = Math.floor(n / (KINDS.length * FAULTS.length)) % 2 === n % 2;
    // Half use log-probabilities. The halves swap after each kind and fault has run both alone and batched.
    const logprobs = Math.floor(n / (2 * KINDS.length * FAULTS.length)) % 2 === Math.floor(n / KINDS.length) % 2;
    return {
      number: n,
      kind,
      fault,
      seed: 10_000 + n * 10,
      deterministic,
      logprobs,
      tokens: fault === 'on battery' ? MORE_TOKENS : TOKENS,
      at: 5 + Math.floor(random() * 150),
    };
  });
}

/** Trials with a dead connection. With twice as many trials as kinds, each kind runs alone and batched. */
function deadLinesOf(count: number): readonly Trial[] {
  return trialsOf(count).map((trial, n) => ({
    ...trial,
    fault: 'line dead',
    seed: trial.seed + 5,
    deterministic: Math.floor(n / KINDS.length) % 2 === n % 2,
    tokens: TOKENS,
  }));
}

/** These pauses have no target, because they mostly consist of the timeout that detects a dead connection. */
function deadLineFigures(outcomes: readonly Outcome[]) {
  const gaps = outcomes.map(({ gapMs }) => gapMs).sort((a, b) => a - b);
  return {
    deadLines: outcomes.length,
    deadLinesMovedAndRight: outcomes.filter(({ wrong, movedAt }) => wrong === null && movedAt > 0).length,
    ...(gaps.length > 0 && { deadLineGapP50Ms: rounded(quantile(gaps, 0.5)), deadLineGapWorstMs: rounded(quantile(gaps, 1)) }),
  };
}

/** A note about an unusual outcome, or null. */
function remarkOn({ wrong, movedAt, gapMs }: Outcome): string | null {
  if (wrong !== null) return wrong.slice(0, 400);
  if (movedAt === 0) return 'did not move';
  return gapMs > GAP_MS ? `moved at ${movedAt}, and paused for ${rounded(gapMs)} ms` : null;
}

function p95(outcomes: readonly Outcome[], fault: Fault): number {
  const gaps = outcomes
    .filter((o) => o.fault === fault && o.movedAt > 0)
    .map(({ gapMs }) => gapMs)
    .sort((a, b) => a - b);
  return quantile(gaps, 0.95);
}
