import type { GenerationRequest } from '#contract/inference/generation.ts';
import { ReasoningSplitter } from '#contract/inference/reasoning-text.ts';
import { type AnswerPart, ToolCallReader } from '#contract/inference/tool-call-reader.ts';

import { ServedError } from '../http-engine/http-client.ts';

export function isCallForced({ toolUse }: GenerationRequest): boolean {
  return toolUse !== undefined && toolUse.choice !== 'auto' && toolUse.choice !== 'none';
}

/**
 * Holds the calls of a server's reply to its request, as a grammar does on the agent's own engines. It reads the text as the gateway will, so it does
 * not matter whether the server or the model has written a call.
 */
export class ReplyCheck {
  readonly #request: GenerationRequest;
  readonly #splitter: ReasoningSplitter | undefined;
  readonly #reader: ToolCallReader | undefined;
  #calls = 0;
  #hasOutput = false;

  constructor(request: GenerationRequest) {
    this.#request = request;
    this.#splitter = request.thinking === undefined ? undefined : new ReasoningSplitter();
    this.#reader = (request.toolUse?.choice ?? 'none') === 'none' ? undefined : new ToolCallReader();
  }

  /** Call this before the text is sent. @throws ServedError for a call that the request does not allow */
  push(text: string): void {
    for (const { type, text: piece } of this.#splitter?.push(text) ?? [{ type: 'answer', text }])
      if (type === 'answer') this.#read(this.#reader?.push(piece) ?? []);
    this.#hasOutput ||= text !== '';
  }

  /** For a reply that the token limit has not cut. @throws ServedError */
  end(): void {
    this.#read(this.#reader?.end() ?? []);
    if (this.#calls === 0 && isCallForced(this.#request))
      throw this.#refusal(
        'its server did not make the tool call that tool_choice requires; use "auto", or a server that enforces the choice',
      );
  }

  #read(parts: readonly AnswerPart[]): void {
    const { tools = [], choice, parallel } = this.#request.toolUse ?? {};
    for (const { name } of parts.filter((part) => part.type === 'call')) {
      if (!tools.some((tool) => tool.name === name) || (typeof choice === 'object' && choice.name !== name))
        throw this.#refusal(`its server let it call ${JSON.stringify(name)}, which tools and tool_choice do not offer`);
      if (this.#calls++ > 0 && parallel === false) throw this.#refusal('its server did not enforce parallel_tool_calls');
    }
  }

  /** Another replica may do better, unless a part of this reply has reached the client. */
  #refusal(reason: string): ServedError {
    return new ServedError(this.#hasOutput ? 'PROMPT' : 'UNSUPPORTED', reason);
  }
}
