import type { GenerationRequest } from '#contract/inference/generation.ts';
import { ReasoningSplitter } from '#contract/inference/reasoning-text.ts';

import { textWithReasoning } from '../shown-text.ts';
import type { Chunk, ChunkStream } from './upstream-chunks.ts';

/**
 * Stop strings apply only to the answer, but a server also finds them in the reasoning. Unless a reply begins with its answer, the request
 * is therefore repeated without them, and the agent looks for them.
 */
export function stoppingInAnswer(request: GenerationRequest, start: (request: GenerationRequest) => ChunkStream): ChunkStream {
  const { sampling, thinking } = request;
  if (thinking === undefined || sampling.stop.length === 0) return start(request);
  const unstopped = { ...request, sampling: { ...sampling, stop: [] } };
  return async function* chunks(signal, onProgress) {
    if (yield* unlessReasoning(start(request)(signal, onProgress))) return;
    const events = yield* untilStop(start(unstopped)(signal, onProgress), request);
    if (events === undefined) return;
    const promptTokens = await promptTokensOf(start({ ...request, sampling: { ...sampling, maxTokens: 1 } })(signal, onProgress)).catch(
      () => 0,
    );
    yield { choices: [{ finish_reason: 'stop' }], usage: { prompt_tokens: promptTokens, completion_tokens: events } };
  };
}

/** A server reports the length of the prompt only at the end of a reply. */
async function promptTokensOf(chunks: AsyncIterable<Chunk>): Promise<number> {
  for await (const { usage } of chunks) if (usage) return usage.prompt_tokens;
  return 0;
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

/** Returns the number of events with output if it has found a stop string, and undefined if the server has ended the reply. */
async function* untilStop(chunks: AsyncIterable<Chunk>, { sampling }: GenerationRequest): AsyncGenerator<Chunk, number | undefined> {
  const shown = textWithReasoning({ ...sampling, replyEnds: [] }, undefined, 'free');
  let events = 0;
  let isAfterReasoning = false;
  for await (const chunk of chunks) {
    const [choice] = chunk.choices;
    if (choice === undefined) {
      yield chunk;
      continue;
    }
    const { delta, finish_reason: finish } = choice;
    const thought = delta?.reasoning_content ?? delta?.reasoning;
    if (thought || delta?.content || delta?.tool_calls?.length) events += 1;
    isAfterReasoning ||= Boolean(thought);
    // The empty line after the reasoning is not part of the answer.
    const content = isAfterReasoning && !shown.answering ? delta?.content?.trimStart() : delta?.content;
    const { text, stopped } = shown.push(content ?? '');
    const rest = finish && !stopped ? shown.end() : '';
    yield {
      ...chunk,
      choices: [{ ...choice, delta: { ...delta, content: text + rest }, finish_reason: finish && (stopped ? 'stop' : finish) }],
    };
    if (stopped) return events;
  }
  return undefined;
}
