import { z } from 'zod';

import type { FoundModel, ModelServer } from '#actors/model-pool/model-pool.protocol.ts';
import { HASHED_ORIGIN } from '#contract/agent/upstream-report.ts';
import { CONTEXT_MARGIN } from '#contract/inference/sampling.ts';
import type { Whole } from '#gateway/inference/http-reply.ts';
import type { Host } from '#runtime/actor/host.ts';

import { errorIn, type LineResponse } from './batch-tries.ts';
import type { RunningBatch } from './running-batch.ts';

/** Long enough for an agent to reconnect. */
const MAX_PATIENCE_MS = 60_000;
/** With the named origin. */
const MIN_PATIENCE_MS = 15_000;
/** Fewer lines may fail for reasons of their own. */
const MIN_FAILING_LINES = 3;

const CutAnswer = z.object({
  choices: z.tuple([z.object({ finish_reason: z.literal('length') })]),
  usage: z.object({ total_tokens: z.number() }),
});

/** Where one try of a line may run. Without `devices`, anywhere. */
export interface ServerChoice {
  readonly origin: string;
  readonly devices: readonly string[] | undefined;
  readonly hasOthers: boolean;
  /** The origin for a line that is too long for the `context` here. */
  readonly larger?: { readonly origin: string; readonly context: number } | undefined;
}

/** Undefined unless a server has answered. @param lookups the model before and after the request */
export function originOf(
  { device, signs }: Awaited<Whole['over']>,
  lookups: readonly (FoundModel | null)[],
  choice: ServerChoice | undefined,
): string | undefined {
  if (signs === undefined) return undefined;
  if (signs.instance?.isPartial === true) return device;
  if (signs.instance?.contents !== undefined) return HASHED_ORIGIN;
  const listed = lookups.flatMap((found) => found?.variants?.servers ?? []).find((one) => one.device === device);
  // A server that has just started may be in no list.
  return listed?.origin ?? choice?.origin ?? device;
}

/** A context of 0 is unknown. */
const isCutAt = (body: object, context: number): boolean =>
  context > 0 && (CutAnswer.safeParse(body).data?.usage.total_tokens ?? -Infinity) >= context - CONTEXT_MARGIN;

/** A model server is listed as hashed until an answer shows that its agent has not found its weights. */
const hasOrigin = ({ origin, device }: ModelServer, wanted: string | undefined): boolean => origin === wanted || device === wanted;

/**
 * Keeps a batch with `one_server` in its metadata on servers of one origin, because those of another may have other weights.
 *
 *   the named origin, or the best ──it fails for as long as the batch has run, at most a minute──▶ the next ──none left──▶ any that answers
 *
 * The batch's `server` names the last origin that it has used. A client repeats the lines that another one has answered.
 */
export class OneServer {
  readonly #running: RunningBatch;
  readonly #clock: Host['clock'];
  /** The origin of the table's earlier answers, or the one that a long line needs. */
  #named: string | undefined;
  /** The origins that the batch has left since its last answer. */
  readonly #left = new Set<string>();
  /** No long line moves the batch to these again. */
  readonly #everLeft = new Set<string>();
  readonly #failingLines = new Set<number>();
  #origin: string | undefined;
  #failingSince: number | undefined;

  constructor(running: RunningBatch, clock: Host['clock']) {
    this.#running = running;
    this.#clock = clock;
    this.#named = running.batch.metadata?.['one_server'];
    this.#origin = running.batch.server?.origin ?? (this.#named === 'any' ? undefined : this.#named);
  }

  /** Undefined if any server may answer, also one that has yet to start. @param servers the best first */
  choose(servers: readonly ModelServer[]): ServerChoice | undefined {
    if (this.#named === undefined) return undefined;
    if (!servers.some((server) => hasOrigin(server, this.#origin))) this.#failingSince ??= this.#clock.wall();
    if (this.#origin === undefined || this.#isGivenUp) {
      if (this.#origin !== undefined) for (const origins of [this.#left, this.#everLeft]) origins.add(this.#origin);
      this.#origin = servers.find(({ origin }) => !this.#left.has(origin))?.origin;
      this.#failingSince = undefined;
    }
    const origin = this.#origin;
    if (origin === undefined || servers.length === 0) return undefined;
    const devices = servers.flatMap((server) => (hasOrigin(server, origin) ? server.device : []));
    const hasOthers = devices.length < servers.length;
    const context = servers.find((server) => hasOrigin(server, origin))?.contextSize ?? 0;
    const other = servers.find(
      (server) => server.contextSize > context && !this.#everLeft.has(server.origin) && !this.#everLeft.has(server.device),
    );
    const larger = other && { origin: other.origin === HASHED_ORIGIN ? other.device : other.origin, context };
    // Without a list, the pool may start further replicas.
    return { origin, hasOthers, larger, devices: origin === HASHED_ORIGIN && !hasOthers ? undefined : devices };
  }

  /** Returns whether the line should wait for another server. One that refuses only a few lines is left only if that repeats no answers. */
  refused(choice: ServerChoice | undefined, line: number, { status, body, limitedMs }: LineResponse): boolean {
    const { code } = errorIn(body);
    if (choice?.larger && (code === 'context_length_exceeded' || isCutAt(body, choice.larger.context))) {
      if (choice.origin !== this.#origin) return true;
      this.#origin = choice.larger.origin;
      this.#named = choice.larger.origin;
      this.#failingSince = undefined;
      return true;
    }
    const isOfServer = status >= 500 || (status === 429 && limitedMs === undefined) || code === 'unsupported_parameter';
    if (choice === undefined || !isOfServer) return false;
    const { origin, hasOthers } = choice;
    if (origin !== this.#origin) return true;
    const { server, request_counts: counts } = this.#running.batch;
    const hasAnswers = origin === this.#named || origin === server?.origin;
    const hasFailed = code === 'unreachable' || this.#failingLines.add(line).size >= Math.min(MIN_FAILING_LINES, counts.total);
    if (hasFailed || !hasAnswers) this.#failingSince ??= this.#clock.wall();
    return hasOthers && this.#failingSince !== undefined;
  }

  answered(origin: string, servers: readonly ModelServer[], device = origin): void {
    const { batch } = this.#running;
    if (this.#named === undefined) return;
    // A model server that was unloaded may start on another machine.
    const isGone = !servers.some((server) => hasOrigin(server, this.#origin));
    const isUnhashed =
      this.#origin === HASHED_ORIGIN && servers.some((server) => server.device === origin && hasOrigin(server, HASHED_ORIGIN));
    if (batch.server === undefined || device === this.#origin || isGone || isUnhashed) this.#origin = origin;
    if (origin !== this.#origin) return;
    this.#failingSince = undefined;
    this.#failingLines.clear();
    this.#left.clear();
    this.#running.batch = { ...batch, server: { origin, unused: servers.filter((server) => !hasOrigin(server, origin)).length } };
  }

  get #isGivenUp(): boolean {
    const { server, in_progress_at: startedAt } = this.#running.batch;
    if (this.#failingSince === undefined) return false;
    const workedMs = server?.origin === this.#origin ? this.#failingSince - 1_000 * (startedAt ?? 0) : 0;
    const leastMs = this.#origin === this.#named ? MIN_PATIENCE_MS : 0;
    return this.#clock.wall() - this.#failingSince >= Math.max(leastMs, Math.min(workedMs, MAX_PATIENCE_MS));
  }
}
