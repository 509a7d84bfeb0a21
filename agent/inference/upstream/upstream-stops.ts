import type { GenerationRequest } from '#contract/inference/generation.ts';
import { type ReasoningPart, ReasoningSplitter } from '#contract/inference/reasoning-text.ts';
import { CALL_ARGUMENTS, CALL_CLOSE, CALL_NAME, CALL_OPEN } from '#contract/inference/tool-text.ts';

import { createStopStrings, type StopStrings } from '../stop-strings.ts';
import type { Chunk, ChunkStream } from './upstream-chunks.ts';
import type { RequestForm } from './upstream-request.ts';

/** The agent applies the stop strings to every reply. The server gets them too where it would stop at the same place, which saves work. */

/** The limit of OpenAI, and the default of vLLM. */
const MAX_SERVER_STOPS = 4;

function withoutStops(request: GenerationRequest): GenerationRequest {
  return { ...request, sampling: { ...request.sampling, stop: [] } };
}

/**
 * Withholds the stop strings if the server would match them in the model's own syntax of calls, drop the log-probabilities of their tokens,
 * leave open which one it found, or refuse so many.
 *
 * @param namesStop the server reports the string at which it stopped
 */
export function withServerStops(request: GenerationRequest, namesStop: boolean): RequestForm {
  const { toolUse, sampling } = request;
  if (sampling.stop.length === 0) return request;
  const mayCall = toolUse !== undefined && toolUse.choice !== 'none';
  const isWithheld = mayCall || sampling.logprobs !== undefined || (sampling.includeStop === true && !namesStop);
  return { ...(isWithheld || sampling.stop.length > MAX_SERVER_STOPS ? withoutStops(request) : request), countsEachEvent: true };
}

/** Finds the stop strings in the answer. The empty line after the reasoning is not a part of it. */
export function answerStops({ sampling: { stop, includeStop }, thinking }: GenerationRequest): StopStrings {
  const stops = createStopStrings(stop, includeStop === true ? stop : []);
  if (thinking === undefined || stop.length === 0) return stops;
  const splitter = new ReasoningSplitter();
  let isAfterReasoning = false;
  function shown(parts: readonly ReasoningPart[]): ReturnType<StopStrings['push']> {
    let all = '';
    for (const { type, text } of parts) {
      const piece = type === 'answer' ? stops.push(isAfterReasoning ? text.trimStart() : text) : { text, stopped: false };
      isAfterReasoning = type !== 'answer' || (isAfterReasoning && text.trim() === '');
      all += piece.text;
      if (piece.stopped) return { text: all, stopped: true };
    }
    return { text: all, stopped: false };
  }
  return { push: (text) => shown(splitter.push(text)), end: () => shown(splitter.end()).text + stops.end() };
}

/** The text that the agent writes around the calls that a server has parsed. */
const FRAMING = [`${CALL_CLOSE}\n${CALL_OPEN}${CALL_NAME}"`, `"${CALL_ARGUMENTS}`];

/** Finds the stop strings in such calls, except those that their framing has, such as a line break. */
export function callStops({ sampling: { stop, includeStop } }: GenerationRequest): StopStrings {
  const inner = stop.filter((text) => !FRAMING.some((framing) => framing.includes(text)));
  return createStopStrings(inner, includeStop === true ? inner : []);
}

/** A server also finds stop strings in the reasoning. Unless a reply begins with its answer, the request is repeated without them. */
export function stoppingInAnswer(request: GenerationRequest, start: (request: GenerationRequest) => ChunkStream): ChunkStream {
  if (request.thinking === undefined || request.sampling.stop.length === 0) return start(request);
  return async function* chunks(signal, onProgress) {
    if (!(yield* unlessReasoning(start(request)(signal, onProgress)))) yield* start(withoutStops(request))(signal, onProgress);
  };
}

/** Returns false, without having yielded any output, if the reply begins with reasoning or is stopped before its first word. */
async function* unlessReasoning(chunks: AsyncIterable<Chunk>): AsyncGenerator<Chunk, boolean> {
  const splitter = new ReasoningSplitter();
  const held: Chunk[] = [];
  let isAnswering = false;
  for await (const chunk of chunks) {
    const { delta, finish_reason: finish } = chunk.choices[0] ?? {};
    if (!isAnswering) {
      const hasMark = splitter.push(delta?.content ?? '').some(({ type }) => type === 'mark');
      if (hasMark || delta?.reasoning_content || delta?.reasoning) return false;
      isAnswering = splitter.answering || Boolean(delta?.tool_calls?.length) || Boolean(finish && finish !== 'stop');
      if (!isAnswering && finish) return false;
    }
    held.push(chunk);
    if (isAnswering || (held.length === 1 && !delta?.content)) yield* held.splice(0);
  }
  return true;
}
