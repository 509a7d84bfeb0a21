import type { FileStamp } from '#contract/inference/generation-end.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

import { type AnswerNames, type HttpClient, ServedError } from '../http-engine/http-client.ts';
import type { PingedServer } from '../http-engine/long-silence.ts';
import type { WatchedWork } from '../http-engine/stall-watch.ts';
import { type ShownWeights, shownWeights } from './upstream-models.ts';
import type { UpstreamTraits } from './upstream-traits.ts';

/** Observes which weights have answered a request of a batch, as far as the server shows it. */

export interface ObservedServer extends Pick<PingedServer, 'host'> {
  /** For its `/v1`. */
  readonly http: HttpClient;
  readonly root: HttpClient;
  readonly model: string | undefined;
  /** When the agent last saw that the server had stopped, by the wall clock. It outlives the offers of the server's models. */
  readonly outages?: { lastAt: number } | undefined;
  /** For a server that the agent has started: identifies the files that it may have loaded, unless they are unknown. */
  readonly files?: () => Promise<FileStamp | undefined>;
}

/** A batch's next request starts within this time, and takes the list that the previous one has read at its end. */
const FRESH_MS = 250;
const LISTED = new WeakMap<ObservedServer, ShownWeights & { readonly at: number }>();

/** A file or folder, as opposed to a name such as `publisher/model`. */
const PATH = /^([/\\.~]|[a-z]:[/\\])|\.gguf$/i;
/** The `system_fingerprint` of llama-server and vLLM, which a proxy passes on. */
const BUILD = /^(b\d+-|vllm-)/;

const baseName = (path: string): string | undefined => path.split(/[/\\]/).findLast(Boolean);

/** Nothing listens at the server's address. */
export function isRefused(error: unknown): boolean {
  return error instanceof Error && (('code' in error && error.code === 'ECONNREFUSED') || isRefused(error.cause));
}

/** Runs a request, and reports its `ServerSigns` to `work`. @throws ServedError also if the weights were replaced meanwhile */
export async function withSigns<Work extends WatchedWork, T>(
  server: ObservedServer,
  traits: UpstreamTraits,
  work: Work,
  run: (work: Work) => Promise<T>,
): Promise<T> {
  const { outages = { lastAt: 0 } } = server;
  const { kind } = traits;
  // The agent's list is some seconds old.
  async function shownNow(): Promise<ShownWeights> {
    const shown = await shownWeights(server, traits, work.signal);
    LISTED.set(server, { ...shown, at: server.host.clock.now() });
    return shown;
  }
  const seen: { model?: string | undefined; fingerprint?: string | undefined } = {};
  function onAnswer({ model, system_fingerprint: fingerprint }: AnswerNames): void {
    seen.model ||= model;
    seen.fingerprint ||= fingerprint;
  }
  const last = LISTED.get(server);
  const before = last !== undefined && server.host.clock.now() - last.at < FRESH_MS ? last : await shownNow();
  const result = await run({ ...work, onAnswer }).catch((error: unknown) => {
    // A local server may listen again at once. The connections to a hosted API also break for other reasons.
    const isBroken = error instanceof ServedError && error.cause instanceof TypeError;
    if (isRefused(error) || (isBroken && kind !== 'other')) outages.lastAt = server.host.clock.wall();
    throw error;
  });
  const { weights = before.weights, paths = before.paths } = await shownNow();
  if (weights !== (before.weights ?? weights) || String(paths) !== String(before.paths ?? paths))
    throw new ServedError('UPSTREAM', 'the model was replaced during the request');
  // Ollama's digest is a hash of the weights, so its restart casts no doubt on them.
  const isHashed = kind === 'ollama' && traits.weights !== undefined;
  const { model = '', fingerprint = '' } = seen;
  const stamp = await server.files?.();
  const path = paths?.join() ?? (PATH.test(model) ? model : undefined);
  const instance = {
    local: `${fingerprint.slice(0, 80)} ${model.slice(-100)} ${stamp?.source ?? ''}`,
    ...(stamp ?? { source: path && sha256Hex(Buffer.from(path)).slice(0, 32) }),
    // Machines with equal weights may keep them in other folders, and run other builds of a server.
    file: paths?.map(baseName).join(' ').slice(-100),
    model: (PATH.test(model) ? baseName(model) : model)?.slice(-100) || undefined,
    fingerprint: (kind === 'other' && !BUILD.test(fingerprint) && fingerprint.slice(0, 80)) || undefined,
    seenAt: server.host.clock.wall(),
    stoppedAt: stamp === undefined ? outages.lastAt : 0,
  };
  work.onSigns?.({ weights, instance: isHashed ? undefined : instance });
  return result;
}
