import { createHttpClient, type HttpClient, ServedError } from '#agent/inference/http-engine/http-client.ts';
import { isRefused } from '#agent/inference/upstream/server-signs.ts';
import { describeCards, type ListedModel, modelCards } from '#agent/inference/upstream/upstream-models.ts';
import { rootOf } from '#agent/inference/upstream/upstream-traits.ts';
import { upstream } from '#agent/inference/upstream/upstream.ts';
import type { OfferedUpstream } from '#agent/models/offered-model.ts';
import { termsOf, type UpstreamOffers } from '#agent/models/upstream-offers.ts';
import { HASHED_ORIGIN } from '#contract/agent/upstream-report.ts';
import { isRetryable } from '#contract/inference/generation-end.ts';
import { Label } from '#contract/primitives.ts';
import type { Cancellable, Host } from '#runtime/actor/host.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { isLoopback } from '#runtime/listen-url.ts';

import type { AgentOptions } from './agent-options.ts';

const POLL_MS = 5_000;
/** A query may load a model, so one that keeps failing is not repeated for ever. */
const MAX_QUERIES = 4;
/** A server has stopped if its connection fails in this many polls in a row. */
const MAX_UNREACHED = 2;

/**
 * Offers the models of one `--upstream`, and follows its list until it is cancelled. A server that does not answer keeps its last list,
 * so that clients are told to try again, but its replicas end once it cannot be reached.
 *
 * @throws GridError BAD_CONFIGURATION if the server refuses the first request
 */
export async function followUpstream(
  url: string,
  { upstreamKey: key, contextSize, sequences, log }: Pick<AgentOptions, 'upstreamKey' | 'contextSize' | 'sequences' | 'log'>,
  host: Host,
  offers: UpstreamOffers,
): Promise<Cancellable> {
  /** By the JSON of the listed model. An unchanged model keeps its offer, and so its running requests. */
  let known = new Map<string, OfferedUpstream>();
  /** The JSON of the last list; null while the server does not answer. */
  let listed: string | null = '';
  let models: ListedModel[] = [];
  /** By id. An offer without weights stands for these. */
  const firstWeights = new Map<string, string>();
  /** By id. Ends a loaded model that the server no longer lists, so that another upstream of the agent can take over. */
  const unlisted = new Map<string, AbortController>();
  let queries = 0;
  let timer: Cancellable | undefined;
  let isCancelled = false;
  let stopped = new AbortController();
  let unreached = 0;
  const outages = { lastAt: 0 };

  function offerOf({ id, ...traits }: ListedModel): OfferedUpstream {
    log.info({ model: id, url, server: traits.kind, contextSize: traits.contextSize }, 'offering a model of an upstream server');
    const sha256 = sha256Hex(Buffer.from(`upstream:${id}`));
    // An agent has one replica of a model.
    if (offers.all.some(({ file }) => file.sha256 === sha256))
      log.info({ model: id, url }, 'two upstreams list this model, so one of them gets no requests for it; a second agent would use it');
    const used = { ...traits, contextSize: traits.contextSize ?? contextSize, sequences: sequences ?? traits.sequences };
    const end = unlisted.get(id) ?? new AbortController();
    unlisted.set(id, end);
    const engine = upstream({
      host,
      url,
      key,
      model: id,
      traits,
      stopped: AbortSignal.any([stopped.signal, end.signal]),
      outages,
      onTemplate: () => offers.observe(engine, { takesTools: true }),
    });
    // Only a certificate shows that an address means the same server on each machine.
    const address = url.startsWith('https:') && !isLoopback(url) ? sha256Hex(Buffer.from(url)).slice(0, 16) : undefined;
    const origin = traits.kind === 'ollama' && traits.weights !== undefined ? HASHED_ORIGIN : address;
    return {
      // Drop the publisher's prefix before a slash.
      name: (id.split('/').findLast(Boolean) ?? id).slice(0, 120),
      ...termsOf(sha256, used),
      ...(origin && { origin }),
      engine,
    };
  }

  function versionOf(cards: Awaited<ReturnType<typeof modelCards>>): string {
    return JSON.stringify(models[0]?.kind === 'ollama' ? cards : cards.map(({ created: _created, ...card }) => card));
  }

  async function read(): Promise<void> {
    const cards = await modelCards(createHttpClient(url, key));
    unreached = 0;
    if (versionOf(cards) === listed) return;
    const { described, isComplete } = await describe(createHttpClient(rootOf(url), key), cards);
    const isFinal = isComplete || queries === MAX_QUERIES - 1;
    models = described.map((model) => {
      const before = models.find(({ id }) => id === model.id) ?? model;
      if (model.weights !== undefined && !firstWeights.has(model.id)) firstWeights.set(model.id, model.weights);
      const isReplaced = model.weights !== undefined && model.weights !== firstWeights.get(model.id);
      return isFinal && (stopped.signal.aborted || isReplaced || !differsByLoad(before, model)) ? model : before;
    });
    queries = isComplete ? 0 : (queries + 1) % MAX_QUERIES;
    listed = queries === 0 ? versionOf(cards) : '';
    // Only a withdrawal makes the grid load a changed model again.
    const kept = stopped.signal.aborted ? [] : models.flatMap((model) => known.get(JSON.stringify(model)) ?? []);
    if (kept.length < known.size) offers.set(url, kept.filter(hasValidName));
    if (stopped.signal.aborted) {
      known.clear();
      stopped = new AbortController();
    }
    known = new Map(models.map((model) => [JSON.stringify(model), known.get(JSON.stringify(model)) ?? offerOf(model)]));
    const named = [...known.values()].filter(hasValidName);
    offers.set(url, named);
    for (const [id, controller] of unlisted) {
      if (models.some((model) => model.id === id)) continue;
      controller.abort();
      unlisted.delete(id);
    }
    for (const [at, { isRouted, contextSize: loaded }] of described.entries()) {
      const offer = known.get(JSON.stringify(models[at]));
      if (isRouted && loaded !== undefined && offer !== undefined)
        offers.observe(offer.engine, { contextSize: loaded, isContextAssumed: undefined });
    }
    const omitted = known.size - offers.all.filter((offer) => named.includes(offer)).length;
    if (omitted > 0) log.warn({ url, omitted }, 'some models of the upstream are not offered: they are too many, or have invalid names');
  }

  function failed(error: unknown): void {
    if (listed !== null) log.warn({ url, reason: messageOf(error) }, 'the upstream does not list its models; the agent waits for it');
    listed = null;
    if (isRefused(error)) outages.lastAt = host.clock.wall();
    // A server that only answers late may be busy with the grid's requests.
    const isUnreached = error instanceof ServedError && error.cause instanceof TypeError;
    unreached = isUnreached ? unreached + 1 : 0;
    if (unreached < MAX_UNREACHED) return;
    const own = [...known.values()].filter(hasValidName);
    const others = offers.all.filter((offer) => !own.includes(offer));
    // Another upstream of this agent takes over the models that it also lists.
    const remaining = own.filter(({ file }) => !others.some((other) => other.file.sha256 === file.sha256));
    if (remaining.length < own.length) offers.set(url, remaining);
    stopped.abort();
  }

  function readLater(): void {
    if (!isCancelled) timer = host.scheduler.after(POLL_MS, () => void read().catch(failed).then(readLater));
  }

  await read().catch((cause: unknown) => {
    if (!(cause instanceof ServedError) || ![401, 403, 404].includes(cause.status ?? 0)) return failed(cause);
    throw new GridError('BAD_CONFIGURATION', `the upstream ${url} does not list its models: ${cause.message}`, {
      path: '--upstream',
      fix: 'give the base URL (ending in /v1) of the server, and its API key in CORPGRID_UPSTREAM_KEY',
      cause,
    });
  });
  readLater();
  return {
    cancel() {
      isCancelled = true;
      timer?.cancel();
    },
  };
}

/** llama-server's router lists a context only while the model is loaded. A new offer would end the request that has loaded it. */
function differsByLoad(before: ListedModel, now: ListedModel): boolean {
  return before.isRouted === true && now.isRouted === true && (before.contextSize === undefined) !== (now.contextSize === undefined);
}

function hasValidName({ name }: OfferedUpstream): boolean {
  return Label.safeParse(name).success;
}

/** The description is incomplete if a query has failed in a way that may pass. */
async function describe(root: HttpClient, cards: Parameters<typeof describeCards>[1]) {
  let isComplete = true;
  function note(error: unknown): never {
    isComplete &&= error instanceof ServedError && ((error.status ?? 500) < 500 || !isRetryable(error.code));
    throw error;
  }
  const noting: HttpClient = {
    ...root,
    get: (...args) => root.get(...args).catch(note),
    post: (...args) => root.post(...args).catch(note),
  };
  return { described: await describeCards(noting, cards), isComplete };
}
