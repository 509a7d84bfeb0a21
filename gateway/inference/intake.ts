import { z } from 'zod';

import { ASK } from '#actors/ask-deadlines.ts';
import type { Lane } from '#actors/generation/generation-args.ts';
import { calledModel, MISSING_MODEL } from '#actors/job/retry/called-models.ts';
import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { type ChatImage, USUAL_IMAGE_TOKENS } from '#contract/inference/chat-image.ts';
import { generatesText } from '#contract/inference/model-kind.ts';
import { UPSTREAM_SIZE } from '#contract/inference/models.ts';
import { otherSpelling } from '#contract/inference/name-rules.ts';
import { GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../context.ts';
import type { AdmissionControl, Admitted } from './admission.ts';
import { ModelRefused, modelNotFound } from './errors.ts';
import { checkOneModel, isSameName, mayCall, withAliases } from './model-names.ts';

/** Rate limits assume at most this many output tokens until the real count is known. */
const MAX_ESTIMATED_OUTPUT_TOKENS = 1_024;
const BYTES_PER_TOKEN = 4;
/** A response may have hundreds of choices, and clients refuse headers above 8 or 16 KiB. */
const MAX_RECEIPTS_IN_HEADER = 64;

/** What the inference endpoints of all dialects share. */
export interface InferenceContext {
  readonly args: GatewayArgs;
  readonly admission: AdmissionControl;
}

/** A request to an endpoint: an HTTP request or a line of a batch. */
export interface EndpointCall {
  readonly by: Principal;
  readonly body: unknown;
  /** A UUID. It also names the first choice, so the id that the client sees finds the receipt and the log lines. */
  readonly requestId: string;
  readonly isOfBatch?: boolean;
  readonly lane?: Lane;
}

/** A request that was admitted to an existing model. */
export interface AdmittedRequest {
  readonly found: FoundModel;
  readonly admitted: Admitted;
}

/**
 * Counts the request against its key's limit, then parses it. An invalid request counts too, because parsing the patterns of a schema can
 * cost more than everything else that the coordinator does for a request.
 *
 * @throws RateLimited, or what `parse` throws
 */
export async function admitAndParse<T>(
  { admission }: InferenceContext,
  { by, body }: EndpointCall,
  parse: (body: unknown) => T | Promise<T>,
): Promise<T> {
  await admission.admit(by, () => 0);
  return parse(body);
}

/**
 * Finds a model by its name or an alias, with or without the tag `latest`, or else as Ollama compares names. Returns null also for a
 * model outside the key's scopes. Every endpoint that takes a model's name uses it.
 */
export async function findModel({ args }: InferenceContext, by: Principal, name: string): Promise<FoundModel | null> {
  const [known, found = null] = await lookUp(args, by, name);
  if (by.job !== undefined) await args.services.store.addCalledModels(by.job, [found === null ? MISSING_MODEL : calledModel(known, found)]);
  return found;
}

async function lookUp(args: GatewayArgs, by: Principal, name: string): Promise<[name: string, found?: FoundModel]> {
  for (const spelling of new Set([name, otherSpelling(name)])) {
    const found = args.foundModels.find(spelling, args.host.clock.now()) ?? (await args.models.find(spelling, ASK));
    if (found !== null) return mayCall(by, spelling, found) ? [spelling, found] : [name];
  }
  const [only, other] = withAliases(await args.models.names(undefined, ASK), by).filter(([known]) => isSameName(known, name));
  return only !== undefined && (other === undefined || other[1] === only[1]) ? only : [name];
}

/** The requests of every dialect name their model in this field. */
export const NamedBody = z.looseObject({ model: z.string().max(200) });

/**
 * Finds the model of a parsed request and reserves its estimated tokens.
 *
 * @param outputTokens the most that the request allows, over all choices
 * @throws GridError NOT_FOUND for the model, BAD_REQUEST for an ambiguous one, or one that reads no text; RateLimited
 */
export async function admitToModel(
  context: InferenceContext,
  { by, body, images = [] }: EndpointCall & { readonly images?: readonly ChatImage[] },
  model: string | FoundModel,
  outputTokens: number,
): Promise<AdmittedRequest> {
  const found = typeof model === 'string' ? await requireModel(context, by, model) : model;
  checkOneModel(found);
  if (found.kind === 'transcription') {
    const fix = 'Send a recording to /v1/audio/transcriptions, or choose another model.';
    throw new GridError('BAD_REQUEST', `The model '${found.model.name}' only transcribes audio.`, { path: 'model', fix });
  }
  const admitted = await context.admission.admit(by, () => estimateTokens(body, images, outputTokens), 0);
  return { found, admitted };
}

/**
 * Refuses what a server of another kind would answer with nonsense. Whether a chat model embeds is left to its server.
 *
 * @throws ModelRefused
 */
export function checkServerKind({ model, kind }: FoundModel, wanted: 'text' | 'embeddings'): void {
  if (model.size !== UPSTREAM_SIZE || (wanted === 'text' ? generatesText(kind) : kind !== 'rerank')) return;
  const reason = `its kind is ${kind}, so it gives no ${wanted}; send the request to /v1/${kind}, or choose another model`;
  throw new ModelRefused({ code: 'PROMPT', reason, promptTokens: 0 }, undefined);
}

/** @throws GridError NOT_FOUND, also for a model outside the key's scopes */
export async function requireModel(context: InferenceContext, by: Principal, name: string): Promise<FoundModel> {
  const found = await findModel(context, by, name);
  if (found === null) throw modelNotFound(name);
  return found;
}

function estimateTokens(body: unknown, images: readonly ChatImage[], outputTokens: number): number {
  // The size of an image says little about its tokens.
  const textLength = images.reduce((length, { data }) => length - data.length, JSON.stringify(body).length);
  return (
    Math.ceil(Math.max(0, textLength) / BYTES_PER_TOKEN) +
    images.length * USUAL_IMAGE_TOKENS +
    Math.min(outputTokens, MAX_ESTIMATED_OUTPUT_TOKENS)
  );
}

export function nowInSeconds({ args }: InferenceContext): number {
  return Math.floor(args.host.clock.wall() / 1_000);
}

/** Creates one receipt id per choice, and the header that lists the first of them. */
export function receiptIds(
  { args }: InferenceContext,
  { requestId }: EndpointCall,
  count: number,
): { names: string[]; headers: Record<string, string> } {
  const names = [requestId];
  while (names.length < count) names.push(args.randomId());
  return { names, headers: { 'x-corpgrid-receipt': names.slice(0, MAX_RECEIPTS_IN_HEADER).join(', ') } };
}
