import { aborted } from 'node:util';

import type { FileStamp } from '#contract/inference/generation-end.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

import { type AnswerNames, type HttpClient, ServedError } from '../http-engine/http-client.ts';
import type { PingedServer } from '../http-engine/long-silence.ts';
import type { WatchedWork } from '../http-engine/stall-watch.ts';
import { shortHash } from './server-settings.ts';
import { appliedAdapters, type ShownWeights, shownWeights } from './upstream-models.ts';
import type { UpstreamTraits } from './upstream-traits.ts';

/** Observes which weights have answered a request of a batch, as far as the server shows it. */

export interface ObservedServer extends Pick<PingedServer, 'host'> {
  /** For its `/v1`. */
  readonly http: HttpClient;
  readonly root: HttpClient;
  readonly model: string | undefined;
  /** That of an upstream. Another one of the agent may take over its model. */
  readonly url?: string;
  /** When the agent last saw that the server had stopped, by the wall clock. It outlives the offers of the server's models. */
  readonly outages?: { lastAt: number } | undefined;
  /** For a server that the agent has started: identifies its files. It gets the paths that the server shows. */
  readonly files?: ((shown: readonly string[]) => Promise<FileStamp>) | undefined;
}

/** A batch's next request starts within this time, and takes the list that the previous one has read at its end. */
const FRESH_MS = 250;
/** A third of the time after which the agent's watchdog gives up on a silent engine. */
const ALIVE_MS = 20_000;
const PROBES = new WeakMap<ObservedServer, { readonly text: Probes; readonly numbers: Probes }>();

interface Probes {
  readonly writesText: boolean;
  started?: Promise<ShownWeights> | undefined;
  /** Starts when `started` has ended. */
  waiting?: Promise<ShownWeights> | undefined;
  last?: ShownWeights & { readonly at: number };
  /** Those of the last probe that had any. */
  paths?: ShownWeights['paths'];
  /** The last known adapters, the outage after which they were first asked for, and the request that renews them. */
  adapters?: readonly string[];
  adaptersSince?: number;
  renewal?: Promise<void> | undefined;
}

/** A file or folder, as opposed to a name such as `publisher/model`. */
const PATH = /^([/\\.~]|[a-z]:[/\\])|\.gguf$/i;
/** The `system_fingerprint` of llama-server and vLLM, which a proxy passes on. */
const BUILD = /^(b\d+-|vllm-)/;

const baseName = (path: string): string | undefined => path.split(/[/\\]/).findLast(Boolean);
/** Servers with equal weights may keep them in other folders, also behind one load balancer. */
const fileOf = ({ paths }: ShownWeights): string | undefined => paths?.map(baseName).join(' ');

/** Nothing listens at the server's address. */
export function isRefused(error: unknown): boolean {
  return error instanceof Error && (('code' in error && error.code === 'ECONNREFUSED') || isRefused(error.cause));
}

/** A busy llama-server names its adapters late, so only the first probe after its start waits for them. */
async function adaptersOf(
  { root, model = '', outages }: ObservedServer,
  traits: UpstreamTraits,
  probes: Probes,
): Promise<readonly string[]> {
  if (traits.kind !== 'llama-server') return [];
  probes.renewal ??= appliedAdapters(root, model, traits).then((applied = probes.adapters) => {
    probes.adapters = applied ?? [];
    probes.renewal = undefined;
  });
  const since = outages?.lastAt ?? 0;
  if (probes.adaptersSince !== since) await probes.renewal;
  probes.adaptersSince = since;
  return probes.adapters ?? [];
}

/** Resolves with a probe that starts after this call. One runs at a time, and all callers that wait share the next. */
function nextProbe(server: ObservedServer, traits: UpstreamTraits, probes: Probes): Promise<ShownWeights> {
  probes.waiting ??= Promise.resolve(probes.started).then(async () => {
    probes.started = probes.waiting;
    probes.waiting = undefined;
    const [{ paths, ...rest }, adapters] = await Promise.all([
      shownWeights(server, traits, probes.writesText),
      adaptersOf(server, traits, probes),
    ]);
    const shown = { ...rest, paths: paths && [...paths, ...adapters] };
    probes.paths = shown.paths ?? probes.paths;
    probes.last = { ...shown, at: server.host.clock.now() };
    return shown;
  });
  return probes.waiting;
}

/** The first hash of large files takes minutes. */
async function filesOf({ files, host }: ObservedServer, paths: readonly string[], onProgress: () => void): Promise<FileStamp | undefined> {
  let timer = host.scheduler.after(ALIVE_MS, function again() {
    onProgress();
    timer = host.scheduler.after(ALIVE_MS, again);
  });
  try {
    // An adapter's path ends with its scale.
    return await files?.(paths.map((path) => path.replace(/:[-\d.e]+$/, '')));
  } finally {
    timer.cancel();
  }
}

/** Runs a request, and reports its `ServerSigns` to `work`. @throws ServedError also if the weights were replaced meanwhile */
export async function withSigns<Work extends WatchedWork & { readonly onProgress: () => void }, T>(
  server: ObservedServer,
  traits: UpstreamTraits,
  work: Work,
  run: (work: Work) => Promise<T>,
): Promise<T> {
  const { outages = { lastAt: 0 } } = server;
  const { kind } = traits;
  const both = PROBES.get(server) ?? { text: { writesText: true }, numbers: { writesText: false } };
  PROBES.set(server, both);
  const probes = 'task' in work ? both.numbers : both.text;
  const cancelled = aborted(work.signal, work).then(() => ({}));
  // The agent's list is some seconds old.
  const shownNow = (): Promise<ShownWeights> => Promise.race([nextProbe(server, traits, probes), cancelled]);
  const seen: { model?: string | undefined; fingerprint?: string | undefined } = {};
  function onAnswer({ model, system_fingerprint: fingerprint }: AnswerNames): void {
    seen.model ||= model;
    seen.fingerprint ||= fingerprint;
  }
  const { last } = probes;
  const before = last !== undefined && server.host.clock.now() - last.at < FRESH_MS ? last : await shownNow();
  // A stop after this may follow the answer.
  const stoppedAt = outages.lastAt;
  const seenAt = server.host.clock.wall();
  const result = await run({ ...work, onAnswer }).catch((error: unknown) => {
    // A local server may listen again at once. The connections to a hosted API also break for other reasons.
    const isBroken = error instanceof ServedError && error.cause instanceof TypeError;
    if (isRefused(error) || (isBroken && kind !== 'other')) outages.lastAt = server.host.clock.wall();
    throw error;
  });
  const after = await shownNow();
  const { weights = before.weights, paths = before.paths } = after;
  const { template = before.template, prompt = before.prompt, sampling = before.sampling } = after;
  const file = fileOf({ paths });
  const earlier = [before.weights, fileOf(before), before.template, before.prompt, before.sampling];
  if ([weights, file, template, prompt, sampling].some((now, at) => now !== (earlier[at] ?? now)))
    throw new ServedError('UPSTREAM', 'the model was replaced during the request');
  // Ollama's digest is a hash of the weights, so its restart casts no doubt on them.
  const isHashed = kind === 'ollama' && traits.weights !== undefined;
  const { model = '', fingerprint = '' } = seen;
  const stamp = await Promise.race([filesOf(server, paths ?? probes.paths ?? [], work.onProgress), cancelled.then(() => undefined)]);
  // An answer without its signs would agree with any other.
  work.signal.throwIfAborted();
  // The answer may come from either folder.
  const loaded = paths && [...new Set([...(before.paths ?? []), ...paths])].join();
  const path = kind === 'other' && PATH.test(model) ? model : loaded;
  const instance = {
    local: `${fingerprint.slice(0, 80)} ${model.slice(-100)}${stamp?.source ? ' stamped' : ''}`,
    address: shortHash(server.url),
    source: stamp?.source ?? (path && sha256Hex(Buffer.from(path)).slice(0, 32)),
    contents: stamp?.contents,
    isPartial: stamp?.isPartial,
    kind,
    template,
    prompt,
    sampling,
    file: file?.slice(-1000),
    model: (PATH.test(model) ? baseName(model) : model)?.slice(-100) || undefined,
    // Machines with equal weights may run other builds of a server.
    fingerprint: (kind === 'other' && !BUILD.test(fingerprint) && fingerprint.slice(0, 80)) || undefined,
    seenAt,
    stoppedAt: stamp?.source === undefined ? stoppedAt : 0,
  };
  work.onSigns?.({ weights, instance: isHashed ? { local: '', kind, seenAt, stoppedAt: 0 } : instance });
  return result;
}
