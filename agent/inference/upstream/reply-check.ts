import type { GenerationRequest, ToolSpec } from '#contract/inference/generation.ts';
import { ReasoningSplitter } from '#contract/inference/reasoning-text.ts';
import { type AnswerPart, ToolCallReader } from '#contract/inference/tool-call-reader.ts';
import { parseJson } from '#contract/json-value.ts';

import { ServedError } from '../http-engine/http-client.ts';
import { schemaViolation } from './schema-violation.ts';

export function isCallForced({ toolUse }: GenerationRequest): boolean {
  return toolUse !== undefined && toolUse.choice !== 'auto' && toolUse.choice !== 'none';
}

/**
 * Holds a server's reply to its request, as a grammar does on the agent's own engines. It reads the text as the gateway will, so it does
 * not matter whether the server or the model has written a call.
 */
export class ReplyCheck {
  readonly #request: GenerationRequest;
  readonly #splitter: ReasoningSplitter | undefined;
  readonly #reader: ToolCallReader | undefined;
  readonly #calls: { readonly tool: ToolSpec; json: string }[] = [];
  #content = '';
  #hasOutput = false;

  constructor(request: GenerationRequest) {
    this.#request = request;
    this.#splitter = request.thinking === undefined ? undefined : new ReasoningSplitter();
    this.#reader = (request.toolUse?.choice ?? 'none') === 'none' ? undefined : new ToolCallReader();
  }

  /** Call this before the text is sent. @throws ServedError for a call that the request does not allow */
  push(text: string): void {
    for (const { type, text: piece } of this.#splitter?.push(text) ?? [{ type: 'answer', text }])
      if (type === 'answer') this.#read(this.#reader?.push(piece) ?? [{ type: 'content', text: piece }]);
    this.#hasOutput ||= text !== '';
  }

  /**
   * For a reply that the token limit has not cut.
   *
   * @param isStopped the agent has ended it at a stop string
   * @throws ServedError
   */
  end(isStopped: boolean): void {
    const { jsonSchema, sampling } = this.#request;
    this.#read(this.#reader?.end() ?? []);
    if (this.#calls.length === 0 && isCallForced(this.#request))
      throw this.#refusal(
        'its server did not make the tool call that tool_choice requires; use "auto", or a server that enforces the choice',
      );
    for (const { tool, json } of this.#calls) {
      const isCut = isStopped && parseJson(json) === undefined;
      const violation = tool.strict && !isCut && schemaViolation(json, tool.parameters);
      if (violation) throw this.#refusal(`its server did not enforce the parameters of the strict tool ${tool.name} (${violation})`);
    }
    // The gateway reports a reply that ends inside its reasoning as incomplete.
    if (jsonSchema === undefined || this.#calls.length > 0 || this.#splitter?.thinking === true) return;
    const mayBeCut = sampling.stop.length > 0 && parseJson(this.#content) === undefined;
    const violation = mayBeCut ? undefined : schemaViolation(this.#content, jsonSchema);
    if (violation !== undefined) throw this.#refusal(`its server's reply violates the schema (${violation})`, 'GRAMMAR');
  }

  #read(parts: readonly AnswerPart[]): void {
    for (const part of parts) {
      const last = this.#calls.at(-1);
      if (part.type === 'call') this.#calls.push({ tool: this.#toolOf(part.name), json: '' });
      else if (part.type === 'content') this.#content += part.text;
      else if (last !== undefined) last.json += part.text;
    }
  }

  #toolOf(name: string): ToolSpec {
    const { tools = [], choice, parallel } = this.#request.toolUse ?? {};
    const tool = tools.find((each) => each.name === name && (typeof choice !== 'object' || choice.name === name));
    if (tool === undefined) throw this.#refusal(`its server let it call ${JSON.stringify(name)}, which tools and tool_choice do not offer`);
    if (parallel === false && this.#calls.length > 0) throw this.#refusal('its server did not enforce parallel_tool_calls');
    return tool;
  }

  /** Another replica may do better, unless a part of this reply has reached the client. */
  #refusal(reason: string, code: 'PROMPT' | 'GRAMMAR' = 'PROMPT'): ServedError {
    return new ServedError(this.#hasOutput ? code : 'UNSUPPORTED', reason);
  }
}
