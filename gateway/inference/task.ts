import { z } from 'zod';

import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import { largestServersOf, smallerServersOf } from '#actors/model-pool/server-variants.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { GridError } from '#runtime/errors.ts';

import type { HttpReply } from './dialect.ts';
import type { Whole } from './http-reply.ts';
import { ignoredHeader } from './ignored-header.ts';
import { admitToModel, checkServerKind, type EndpointCall, findModel, type InferenceContext, requireModel } from './intake.ts';
import { taskDifferences } from './server-differences.ts';
import { TaskPieces, type TaskWork } from './task-pieces.ts';
import { type Tier, tierFor, waitingAs } from './tier.ts';

const ENCLOSING_TOKENS = 4;
const TEMPLATE_TOKENS = 100;

/** Work on a model whose result is numbers, such as embeddings and rerank scores, with the dialect's renderers. */
export interface Task extends TaskWork {
  readonly model: string | FoundModel;
  readonly tier: Tier;
  /** As `Completion.ignored`. */
  readonly ignored?: readonly string[];
  /** Called after the last values. */
  render(promptTokens: number): HttpReply;
  formatError(error: unknown): HttpReply;
}

/** The task that returns the tokens of a request's prompt. Images have no token ids, and are left out. */
export function promptTask(request: GenerationRequest): ModelTask {
  const messages = request.messages?.map(({ images: _images, ...message }) => message);
  return { kind: 'tokenize-prompt', request: { ...request, ...(messages && { messages }) } };
}

/** A request that leaves truncation to the model's setting. It may still name the side. */
const Undecided = z
  .object({ truncate: z.null(), truncation: z.null(), truncation_side: z.string().nullable(), truncation_direction: z.string().nullable() })
  .partial()
  .transform((body) => ((body.truncation_side ?? body.truncation_direction)?.toLowerCase() === 'left' ? 'start' : 'end'));

/** At most the tokens of the task's longest input: a token has at least one byte, and a template may add some. */
function mostTokensOf(task: Extract<ModelTask, { kind: 'embedding' | 'rerank' }>): number {
  const inputs = task.kind === 'embedding' ? task.inputs : task.documents.map((document) => task.query + document);
  const lengths = inputs.map((input) => (typeof input === 'string' ? Buffer.byteLength(input) : input.length));
  return Math.max(...lengths) + (task.kind === 'embedding' ? ENCLOSING_TOKENS : TEMPLATE_TOKENS);
}

/** The error for a task whose texts may have been truncated at different lengths. A server computes all values in one attempt. */
async function changeOfContext(
  findNow: () => Promise<FoundModel | null>,
  before: FoundModel,
  task: ModelTask,
  devices: ReadonlySet<string>,
): Promise<GridError | undefined> {
  if (before.hasUnidentifiedWeights === true || before.isContextAssumed === true) return undefined;
  if ((task.kind !== 'embedding' && task.kind !== 'rerank') || task.truncation === undefined) return undefined;
  const now = await findNow();
  if (now === null) return undefined;
  const known = smallerServersOf(before, task.truncation.maxTokens);
  const hasJoined = smallerServersOf(now, task.truncation.maxTokens).some((device) => devices.has(device) && !known.includes(device));
  const contexts = [before.model.contextSize, now.model.contextSize, ...(now.variants?.contextSizes ?? [])];
  if ((!hasJoined && contexts[0] === contexts[1]) || mostTokensOf(task) <= Math.min(...contexts)) return undefined;
  return new GridError('MODEL_FAILED', `the context of the model ${now.model.name} has changed during the request`, { fix: 'try again' });
}

/** @throws as `admitToModel` */
export async function startTask(context: InferenceContext, call: EndpointCall, asked: Task): Promise<Whole> {
  const named = typeof asked.model === 'string' ? await requireModel(context, call.by, asked.model) : asked.model;
  const side = named.settings?.truncate === true && Undecided.safeParse(call.body).data;
  const tier = tierFor(call, asked.tier);
  const terms: Pick<Extract<ModelTask, { kind: 'rerank' }>, 'truncation' | 'canWait'> = {
    ...(side && { truncation: { side } }),
    ...(tier === 'flex' && { canWait: true }),
  };
  const task: Task =
    asked.task.kind === 'embedding' || asked.task.kind === 'rerank' ? { ...asked, task: { ...terms, ...asked.task } } : asked;
  if (task.task.kind === 'embedding') checkServerKind(named, 'embeddings');
  const { found, admitted } = await admitToModel(context, call, named, 0);
  const ignored = [...taskDifferences(found, task.task), ...(task.ignored ?? [])];
  const headers = { ...admitted.headers, ...ignoredHeader(ignored) };
  const { maxTokens, maxQueryTokens, maxDocumentTokens } = ('truncation' in task.task && task.task.truncation) || {};
  const smaller = smallerServersOf(found, maxTokens);
  const pieces = new TaskPieces(context.args, found, task, {
    model: found.model.name,
    modelFile: found.model.sha256,
    pool: found.pool,
    largestOn: largestServersOf(found),
    // Without its truncation, a request would also lose the limits of its parts.
    ...((maxQueryTokens ?? maxDocumentTokens) === undefined ? { wholeTextsOn: smaller } : { notOn: smaller }),
    restartsValues: found.hasUnidentifiedWeights,
    usage: { tenant: call.by.tenant, apiKey: call.by.keyId },
    pools: call.by.pools,
    job: call.by.job,
    modelScopes: call.by.models,
    deviceLimits: call.by.deviceLimits,
    ...waitingAs(tier),
  });
  return {
    headers,
    cancel: () => pieces.cancel(),
    over: pieces.over.then(async ({ promptTokens, device, signs, failure: own }) => {
      admitted.settle(promptTokens);
      const findNow = (): Promise<FoundModel | null> => findModel(context, call.by, found.model.name).catch(() => null);
      const failure = own ?? (await changeOfContext(findNow, found, task.task, pieces.devices));
      return {
        ...(failure === undefined ? task.render(promptTokens) : { ...task.formatError(failure), cause: failure }),
        ...(device === undefined ? {} : { device, signs }),
      };
    }),
  };
}
