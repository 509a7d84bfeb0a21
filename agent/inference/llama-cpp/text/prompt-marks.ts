import type { Token } from 'node-llama-cpp';

import type { ChatMessage } from '#contract/inference/generation.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';

import { commonLength } from '../sequence.ts';
import type { PromptRequest, PromptTokens } from './prompt.ts';

/** A prompt, with the positions at which later prompts are likely to differ from it. */
export interface MarkedPrompt extends PromptTokens {
  /** The number of tokens that the next request repeats. Many templates end a prompt with an opening of the reasoning, and omit it later. */
  readonly replyAt: number;
  /** Whether the last message is the user's. After tool calls, the user's next request differs from here on, if their reasoning is dropped. */
  readonly followsUser: boolean;
  /** The number of tokens before the first message of the user. This tokenizes the system message and the tools again. */
  systemLength(): Promise<number>;
}

/**
 * A prompt's tail is its last tokens that the chat's next request does not repeat. If the template is unknown, the tail is assumed to be an
 * empty reasoning block, as in llama-server.
 */
const USUAL_TAIL = 4;
/** A template that changes more has moved a part of the request, such as the tools, whose length differs between requests. */
const MAX_TAIL = 32;
const MAX_CACHED_TAILS = 16;
/** No real message is likely to begin with this character. */
const USER: ChatMessage = { role: 'user', content: '\u2042' };
const ANSWER: ChatMessage = { role: 'assistant', content: 'probeAnswer' };

/** Adds the marks to the prompts of `read`. Templates declare nothing, so they are found by rendering sample conversations. */
export function withMarks(
  read: (request: PromptRequest, room?: number) => Promise<PromptTokens>,
): (request: PromptRequest, room?: number) => Promise<MarkedPrompt> {
  const tails = new Map<string, number>();
  /** Empty if the template refuses the sample. */
  const sample = async (request: PromptRequest, messages: ChatMessage[]): Promise<Token[]> =>
    (await read({ ...request, messages }, Infinity).catch(() => undefined))?.tokens ?? [];

  async function tailOf(request: PromptRequest): Promise<number> {
    const { messages, templateArguments, thinking, toolUse, grammar } = request;
    if (messages === undefined || messages.at(-1)?.role === 'assistant') return USUAL_TAIL;
    const key = JSON.stringify([request.template, templateArguments, thinking, toolUse?.choice, grammar === undefined]);
    const known = tails.get(key);
    if (known !== undefined) return known;
    const first = await sample(request, [USER]);
    // The last token is computed again for a regenerated reply, which needs its logits.
    const lost = Math.max(1, first.length - commonLength(first, await sample(request, [USER, ANSWER, USER])));
    const tail = lost > MAX_TAIL ? USUAL_TAIL : lost;
    evictOldest(tails.set(key, tail), MAX_CACHED_TAILS);
    return tail;
  }

  return async (request, room) => {
    const { messages = [] } = request;
    const prompt = await read(request, room);
    const system = messages.slice(
      0,
      messages.findIndex(({ role }) => role !== 'system'),
    );
    return {
      ...prompt,
      replyAt: Math.max(0, prompt.tokens.length - (await tailOf(request))),
      followsUser: messages.at(-1)?.role !== 'tool',
      systemLength: async () => (messages.length === 0 ? 0 : commonLength(prompt.tokens, await sample(request, [...system, USER]))),
    };
  };
}
