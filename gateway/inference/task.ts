import { z } from 'zod';

import { largestServersOf, smallerServersOf } from '#actors/generation/server-contexts.ts';
import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { UPSTREAM_SIZE } from '#contract/inference/models.ts';

import type { HttpReply } from './dialect.ts';
import type { Whole } from './http-reply.ts';
import { ignoredHeader } from './ignored-header.ts';
import { admitToModel, checkServerKind, type EndpointCall, type InferenceContext, requireModel } from './intake.ts';
import { taskDifferences } from './server-differences.ts';
import { TaskPieces, type TaskWork } from './task-pieces.ts';
import { type Tier, tierFor, waitingAs } from './tier.ts';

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

/** Each piece carries the context, because the replicas and the model's settings may change during a request. */
function withContext(task: ModelTask, { model }: FoundModel): ModelTask {
  if (model.size === UPSTREAM_SIZE || !('truncation' in task) || task.truncation === undefined) return task;
  return { ...task, truncation: { ...task.truncation, context: model.contextSize } };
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
  const work = { ...task, task: withContext(task.task, found) };
  const pieces = new TaskPieces(context.args, found, work, {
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
    over: pieces.over.then(({ promptTokens, device, signs, failure }) => {
      admitted.settle(promptTokens);
      return {
        ...(failure === undefined ? task.render(promptTokens) : { ...task.formatError(failure), cause: failure }),
        ...(device === undefined ? {} : { device, signs }),
      };
    }),
  };
}
