import { type AnswerNames, type HttpClient, ServedError } from '../http-engine/http-client.ts';
import type { WatchedWork } from '../http-engine/stall-watch.ts';
import { listedWeights } from './upstream-models.ts';
import type { UpstreamTraits } from './upstream-traits.ts';

/** Observes which weights have answered a request of a batch, as far as the server shows it. */

export interface ObservedServer {
  /** For its `/v1`. */
  readonly http: HttpClient;
  readonly root: HttpClient;
  readonly model: string | undefined;
  /** Counts the signs that the server has stopped. It outlives the offers of the server's models. */
  readonly outages?: { count: number } | undefined;
}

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
  const { outages = { count: 0 } } = server;
  const { kind } = traits;
  // The agent's list is some seconds old.
  const weightsNow = async () => (traits.weights !== undefined || traits.isRouted ? listedWeights(server, kind, work.signal) : undefined);
  const seen: { model?: string | undefined; fingerprint?: string | undefined } = {};
  function onAnswer({ model, system_fingerprint: fingerprint }: AnswerNames): void {
    seen.model ||= model;
    seen.fingerprint ||= fingerprint;
  }
  const before = await weightsNow();
  const result = await run({ ...work, onAnswer }).catch((error: unknown) => {
    // A local server may listen again at once. The connections to a hosted API also break for other reasons.
    const isBroken = error instanceof ServedError && error.cause instanceof TypeError;
    if (isRefused(error) || (isBroken && kind !== 'other')) outages.count += 1;
    throw error;
  });
  const weights = (await weightsNow()) ?? before;
  if (weights !== (before ?? weights)) throw new ServedError('UPSTREAM', 'the model was replaced during the request');
  // Ollama's digest is a hash of the weights, so its restart casts no doubt on them.
  const instance =
    kind === 'ollama' && traits.weights !== undefined ? undefined : `${outages.count} ${seen.fingerprint ?? ''}`.slice(0, 200);
  work.onSigns?.({ weights, model: seen.model?.slice(-200) || undefined, instance });
  return result;
}
