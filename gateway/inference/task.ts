import type { TaskValues } from '#actors/generation/generation-sink.ts';
import { knownContext } from '#actors/model-pool/found-models.ts';
import { contextsDiffer } from '#actors/model-pool/server-variants.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';

import type { HttpReply } from './dialect.ts';
import { ModelRefused, requestCancelled } from './errors.ts';
import type { Whole } from './http-reply.ts';
import { ignoredHeader } from './ignored-header.ts';
import { admitToModel, checkServerKind, type EndpointCall, type InferenceContext, requireModel } from './intake.ts';
import { taskDifferences } from './server-differences.ts';
import { type Tier, tierFor, waitingAs } from './tier.ts';

/** Work on a model whose result is numbers, such as embeddings and rerank scores, with the dialect's renderers. */
export interface Task {
  readonly model: string;
  readonly tier: Tier;
  readonly task: ModelTask;
  /** As `Completion.ignored`. */
  readonly ignored?: readonly string[];
  /** A replica has taken the task. */
  started?(): void;
  /** Receives the values in the order of the inputs. */
  values(values: TaskValues): void;
  /** Called after the last values. */
  render(promptTokens: number): HttpReply;
  formatError(error: unknown): HttpReply;
}

/** The task that returns the tokens of a request's prompt. Images have no token ids, and are left out. */
export function promptTask(request: GenerationRequest): ModelTask {
  const messages = request.messages?.map(({ images: _images, ...message }) => message);
  return { kind: 'tokenize-prompt', request: { ...request, ...(messages && { messages }) } };
}

/** @throws as `admitToModel` */
export async function startTask(context: InferenceContext, call: EndpointCall, task: Task): Promise<Whole> {
  const named = await requireModel(context, call.by, task.model);
  if (task.task.kind === 'embedding') checkServerKind(named, 'embeddings');
  const { found, admitted } = await admitToModel(context, call, named, 0);
  const { promise, resolve } = Promise.withResolvers<{ readonly promptTokens: number } | { readonly error: unknown }>();
  const ignored = [...taskDifferences(found, task.task), ...(task.ignored ?? [])];
  const headers = { ...admitted.headers, ...ignoredHeader(ignored) };
  let device: string | undefined;
  const fail = (error: unknown): void => {
    admitted.settle(0);
    resolve({ error });
  };
  const ref = context.args.generate({
    generation: context.args.randomId(),
    model: found.model.name,
    modelFile: found.model.sha256,
    pool: found.pool,
    contextsDiffer: contextsDiffer(found),
    work: { task: task.task },
    usage: { tenant: call.by.tenant, apiKey: call.by.keyId },
    pools: call.by.pools,
    job: call.by.job,
    modelScopes: call.by.models,
    deviceLimits: call.by.deviceLimits,
    ...waitingAs(tierFor(call, task.tier)),
    sink: {
      started(where) {
        device ??= where;
        task.started?.();
      },
      text: () => {},
      values: (values) => task.values(values),
      ended({ finish, promptTokens }) {
        admitted.settle(promptTokens);
        resolve(finish === 'cancelled' ? { error: requestCancelled() } : { promptTokens });
      },
      failed: fail,
      refused: (why) => fail(new ModelRefused(why, knownContext(found), true)),
    },
  });
  return {
    headers,
    cancel: () => void ref.cancel(),
    over: promise.then((end) => ({
      ...('error' in end ? { ...task.formatError(end.error), cause: end.error } : task.render(end.promptTokens)),
      ...(device === undefined ? {} : { device }),
    })),
  };
}
