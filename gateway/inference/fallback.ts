import { isDeepStrictEqual } from 'node:util';

import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import { generatesText } from '#contract/inference/model-kind.ts';
import { type DeviceLimits, permits } from '#contract/inference/model-settings.ts';

import type { WholeCompletion } from './dialect.ts';
import { type EndpointCall, findModel, type InferenceContext } from './intake.ts';
import { type Tier, waitingAs } from './tier.ts';

/** A model that is still loading after this time counts as available. No keep-alive is sent meanwhile, and proxies allow about 60 s. */
const PROBE_MS = 25_000;

/**
 * The model that answers because no machine can serve the named one, and the caller with the named model's limits. Null if the named model
 * is available, or if the fallback could not answer either. The choice comes before the response, whose first event names the model.
 */
export async function fallbackFor(
  context: InferenceContext,
  call: EndpointCall,
  named: FoundModel,
  { requests, scoring, tier }: WholeCompletion,
): Promise<{ readonly found: FoundModel; readonly by: Principal } | null> {
  const name = named.settings?.fallback;
  const [request] = requests;
  // A batch can wait, and the scores and token ids of one model mean nothing for another.
  if (name === undefined || request === undefined || call.isOfBatch === true || scoring !== undefined || requests.some(hasTokenIds))
    return null;
  const found = await findModel(context, call.by, name);
  if (found === null || !generatesText(found.kind) || (await isAvailable(context, call.by, named, request, tier))) return null;
  const limits = limitsOf(named);
  const by = permits(limits, {}) || isDeepStrictEqual(limits, limitsOf(found)) ? call.by : { ...call.by, deviceLimits: limits };
  return (await isAvailable(context, by, found, request, tier)) ? { found, by } : null;
}

function hasTokenIds({ prompt, sampling }: GenerationRequest): boolean {
  return Array.isArray(prompt) || (sampling.logitBias?.length ?? 0) > 0;
}

function limitsOf({ settings }: FoundModel): DeviceLimits {
  const { trustedOnly, sites, pools, baseLimits } = settings ?? {};
  return { ...(trustedOnly && { trustedOnly }), ...(sites && { sites }), ...(pools && { pools }), ...(baseLimits && { baseLimits }) };
}

async function isAvailable(
  { args }: InferenceContext,
  by: Principal,
  { model, pool }: FoundModel,
  request: GenerationRequest,
  tier: Tier,
): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const probe = args.generate({
    isProbe: true,
    generation: args.randomId(),
    model: model.name,
    modelFile: model.sha256,
    pool,
    work: { request },
    usage: { tenant: by.tenant, apiKey: by.keyId },
    pools: by.pools,
    job: by.job,
    deviceLimits: by.deviceLimits,
    ...waitingAs(tier),
    sink: { started() {}, text() {}, ended: () => resolve(true), failed: () => resolve(false), refused: () => resolve(false) },
  });
  const timer = args.host.scheduler.after(PROBE_MS, () => {
    resolve(true);
    probe.cancel();
  });
  return promise.finally(() => timer.cancel());
}
