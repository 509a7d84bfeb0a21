import { type GenerationRequest, type Thinking } from '#contract/inference/generation.ts';
import { COMMON_LEVELS, EFFORT_LEVELS, type EffortLevel, isLevel, nearestLevels } from '#contract/inference/reasoning-effort.ts';
import { NO_TOKEN_LIMIT } from '#contract/inference/sampling.ts';

import { ServedError } from '../http-engine/http-client.ts';
import { callOrAnswer } from './call-or-answer.ts';
import type { ChunkStream } from './upstream-chunks.ts';
import { stoppingInAnswer } from './upstream-stops.ts';

/** Applies a request's reasoning effort and reasoning token budget on a server whose template and tokens the agent does not see. */

type Start = (request: GenerationRequest) => ChunkStream;

/** Tries the efforts in their order, for as long as the server refuses them. */
function atFirstAccepted(request: GenerationRequest, start: Start, efforts: readonly Thinking[]): ChunkStream {
  return async function* chunks(signal, onProgress) {
    let refusal: unknown;
    for (const thinking of efforts) {
      try {
        return yield* start({ ...request, thinking })(signal, onProgress);
      } catch (error) {
        // Only an error before the stream has a status.
        if (!(error instanceof ServedError) || error.status === undefined) throw error;
        const isRare = !COMMON_LEVELS.some((level) => level === thinking);
        if (!/effort|think value/i.test(error.message) && !(isRare && error.code === 'PROMPT')) throw error;
        refusal ??= error;
      }
    }
    throw refusal;
  };
}

/**
 * Counts each event of the reasoning as a token. Beyond the budget, a second request without reasoning gets the answer.
 *
 * @param levels the efforts that the model is expected to have; the one nearest to the request's is tried first
 */
export function controlledChunks(request: GenerationRequest, send: Start, levels: readonly EffortLevel[] = COMMON_LEVELS): ChunkStream {
  const start: Start = (each) => callOrAnswer(each, (part) => stoppingInAnswer(part, send));
  const { reasoningBudget: budget, thinking } = request;
  const efforts = isLevel(thinking) ? [...nearestLevels(thinking, levels).slice(0, 1), ...nearestLevels(thinking, EFFORT_LEVELS)] : [];
  const first = efforts.length === 0 ? start(request) : atFirstAccepted(request, start, [...new Set(efforts)]);
  if (budget === undefined) return first;
  return async function* chunks(signal, onProgress) {
    const thoughts: string[] = [];
    let isAnswering = false;
    for await (const chunk of first(signal, onProgress)) {
      const delta = chunk.choices[0]?.delta;
      const thought = delta?.reasoning_content ?? delta?.reasoning;
      isAnswering ||= Boolean(delta?.content) || Boolean(delta?.tool_calls?.length);
      if (thought && !isAnswering && thoughts.push(thought) > budget) break;
      yield chunk;
    }
    if (thoughts.length <= budget) return;
    const answer = atFirstAccepted(answerRequest(request, thoughts.slice(0, budget)), start, ['none', ...COMMON_LEVELS]);
    for await (const { usage, timings, ...chunk } of answer(signal, onProgress))
      yield {
        ...chunk,
        usage: usage && { ...usage, completion_tokens: usage.completion_tokens && usage.completion_tokens + budget },
        timings: timings && { ...timings, predicted_n: timings.predicted_n + budget },
      };
  };
}

function answerRequest({ messages = [], sampling, ...request }: GenerationRequest, thoughts: readonly string[]): GenerationRequest {
  const note = `\n\nYour reasoning so far:\n${thoughts.join('')}\n\nAnswer now.`;
  const maxTokens = sampling.maxTokens === NO_TOKEN_LIMIT ? NO_TOKEN_LIMIT : Math.max(1, sampling.maxTokens - thoughts.length);
  return {
    ...request,
    messages: messages.map((message, at) => (at === messages.length - 1 ? { ...message, content: message.content + note } : message)),
    sampling: { ...sampling, maxTokens },
  };
}
