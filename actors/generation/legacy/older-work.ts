import { hasConvertedImages } from '#contract/inference/chat-image.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { COMMON_LEVELS, isLevel, nearestLevels } from '#contract/inference/reasoning-effort.ts';
import { DEFAULT_TEXT_TOKENS } from '#contract/inference/sampling.ts';

import type { ModelWork } from '../generation-work.ts';

/**
 * The same work for the next older kind of agent, from version 0.3.0 back to those from before the first release. A completion stays with
 * one kind of agent: an audit repeats all of its sampling, and a continuation counts the characters of its text. Null if it needs nothing
 * that older agents lack.
 */
export function asOlderAgentsDo(work: ModelWork): ModelWork | null {
  if (!('request' in work)) return olderTask(work.task);
  const { replyRevision, givenFields, hasServerLimit, ...atLevelTwo } = work.request;
  if (givenFields !== undefined && atLevelTwo.sampling.logprobs !== undefined) return null;
  if (hasServerLimit === true) return { request: { ...atLevelTwo, sampling: { ...atLevelTwo.sampling, maxTokens: DEFAULT_TEXT_TOKENS } } };
  if ((replyRevision ?? givenFields) !== undefined) return { request: atLevelTwo };
  if (work.request.template !== undefined) return null;
  const lowered = atLevelOne(work.request) ?? atLevelZero(work.request);
  if (lowered !== null) return { request: lowered };
  if (work.request.toolUse?.freeArguments === true) {
    const { freeArguments: _freeArguments, ...toolUse } = work.request.toolUse;
    return { request: { ...work.request, toolUse } };
  }
  if (work.request.nativeTemplate === true) return withGenericTemplate(work.request);
  const { continuesPrompt, ...withoutSpace } = work.request;
  if (continuesPrompt === true) return { request: withoutSpace };
  const { thinking, messages, ...request } = work.request;
  const { unsortedDraws, ...sampling } = request.sampling;
  if (unsortedDraws !== true && thinking !== 'auto') return null;
  // A request that sets a reasoning effort must not get a different one.
  if (thinking !== 'auto') return { request: { ...work.request, sampling } };
  const plain = messages?.map(({ thoughts: _thoughts, ...message }) => message);
  return { request: { ...request, ...(plain && { messages: plain }), sampling } };
}

/**
 * The request for protocol level 1 (agents of version 0.2.0), which has three reasoning efforts and no reasoning budget. Null if the
 * request already has that form, or cannot have it.
 */
export function atLevelOne({
  chatRevision,
  reasoningBudget: _reasoningBudget,
  needsDocuments: _needsDocuments,
  ...request
}: GenerationRequest): GenerationRequest | null {
  if (chatRevision === undefined || request.template !== undefined) return null;
  return isLevel(request.thinking) ? { ...request, thinking: nearestLevels(request.thinking, COMMON_LEVELS)[0] } : request;
}

/**
 * Rewrites a request for protocol level 0. An agent of version 0.1.0 signs the hashes of converted images, and puts tool results in tags.
 * Null if neither concerns the request.
 */
function atLevelZero({ plainResults, ...request }: GenerationRequest): GenerationRequest | null {
  if (!hasConvertedImages(request)) return plainResults === true ? request : null;
  const messages = request.messages?.map(({ images, ...message }) => ({
    ...message,
    ...(images && { images: images.map(({ original: _original, ...image }) => image) }),
  }));
  return { ...request, messages };
}

function olderTask(task: ModelTask): ModelWork | null {
  if ('instruction' in task) {
    const { instruction: _instruction, ...plain } = task;
    return { task: plain };
  }
  if (task.kind !== 'tokenize-prompt') return withoutTruncation(task);
  if (task.request.template !== undefined) return null;
  const request = atLevelOne(task.request) ?? atLevelZero(task.request);
  return request && { task: { ...task, request } };
}

/**
 * Removes the task's truncation, or returns null if it has none. An agent up to data format 2 reads each input in full, and refuses one
 * that exceeds the context.
 */
function withoutTruncation(task: ModelTask): ModelWork | null {
  if (!('truncation' in task)) return null;
  const { truncation: _truncation, ...whole } = task;
  return { task: whole };
}

/** Null if the request has template variables, which agents of data format 1 cannot pass on. Its `grammar` enforces strict tools there. */
function withGenericTemplate({ nativeTemplate: _nativeTemplate, toolUse, ...request }: GenerationRequest): ModelWork | null {
  if (request.templateArguments !== undefined) return null;
  if (toolUse === undefined) return { request };
  return { request: { ...request, toolUse: { ...toolUse, tools: toolUse.tools.map(({ strict: _strict, ...tool }) => tool) } } };
}
