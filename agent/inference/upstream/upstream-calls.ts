import type { ToolUse } from '#contract/inference/generation.ts';
import { ToolCallReader } from '#contract/inference/tool-call-reader.ts';
import { CALL_ARGUMENTS, CALL_CLOSE, CALL_NAME, CALL_OPEN } from '#contract/inference/tool-text.ts';
import { parseJson } from '#contract/json-value.ts';

import { ServedError } from '../http-engine/http-client.ts';
import type { CallDelta } from './upstream-chunks.ts';

const MAX_CHARACTERS = 1_000_000;

interface Call {
  readonly id: string | null | undefined;
  name: string;
  arguments: string;
  /** The end of `arguments` that has not been written as text. */
  unwritten: string;
}

type CallRules = Pick<ToolUse, 'choice' | 'parallel'>;

/** Whether the gateway will find the end of these arguments, which need not be valid JSON. */
function isBalanced(json: string): boolean {
  const reader = new ToolCallReader();
  reader.push(`${CALL_OPEN}${CALL_NAME}"f"${CALL_ARGUMENTS}${json}`);
  return reader.complete > 0;
}

/**
 * Writes the tool calls of one completion as text (tool-text.ts) while their pieces arrive. A server may interleave calls and content,
 * which the text cannot, so whatever follows a call waits until that is complete.
 */
export class UpstreamCalls {
  /** The number of calls whose text has begun. */
  count = 0;
  readonly #rules: CallRules;
  /** The calls whose text has not ended. */
  readonly #pending: Call[] = [];
  /** The last call of each index. */
  readonly #at = new Map<number, Call>();
  #open: Call | undefined;
  #content = '';
  #size = 0;

  /** A server may ignore the rules, so the calls that break them are dropped. */
  constructor(rules: CallRules = { choice: 'auto', parallel: true }) {
    this.#rules = rules;
  }

  /** Takes one event, and returns the text that can be sent now. */
  add(content: string, deltas: readonly CallDelta[]): string {
    const before = this.count === 0 ? content : '';
    if (this.count > 0) this.#content += content;
    for (const delta of deltas) this.#collect(delta);
    return before + this.#write();
  }

  /** The remaining text. */
  end(outcome: 'stop' | 'length'): string {
    const text = this.#write(outcome);
    return this.#open === undefined ? text + this.#content : text;
  }

  #collect({ index, id, function: call }: CallDelta): void {
    const name = call?.name ?? '';
    const json = call?.arguments ?? '';
    let known = index == null ? this.#pending.at(-1) : this.#at.get(index);
    // Ollama uses one index for all calls, and Gemini sends none. Some versions of vLLM send a new id with each fragment, and the name
    // only with the first.
    if (known === undefined || (name !== '' && (index == null || (id && id !== known.id)))) {
      known = { id, name: '', arguments: '', unwritten: '' };
      this.#pending.push(known);
      if (index != null) this.#at.set(index, known);
    }
    known.name += name;
    known.arguments += json;
    known.unwritten += json;
    this.#size += name.length + json.length;
    if (this.#size > MAX_CHARACTERS) throw new ServedError('UPSTREAM', 'the server sent calls of more than 1,000,000 characters');
  }

  /** @param outcome undefined while more pieces may arrive */
  #write(outcome?: 'stop' | 'length'): string {
    let text = '';
    for (let [call] = this.#pending; call !== undefined; [call] = this.#pending) {
      // A name is complete once the arguments have begun.
      if (outcome !== 'stop' && (call.name === '' || call.arguments === '') && (!outcome || this.#pending.length === 1)) break;
      if (this.#open === undefined && this.#allows(call)) {
        text += `${this.count++ === 0 ? '' : '\n'}${CALL_OPEN}${CALL_NAME}${JSON.stringify(call.name)}${CALL_ARGUMENTS}`;
        this.#open = call;
      }
      if (this.#open === call) text += call.arguments === '' ? '{}' : call.unwritten;
      call.unwritten = '';
      if (!this.#hasEnded(call, outcome)) break;
      if (this.#open === call) text += CALL_CLOSE;
      this.#open = undefined;
      this.#pending.shift();
    }
    return text;
  }

  /** A call that was cut stays open, because the closing brace could make its arguments look complete. */
  #hasEnded(call: Call, outcome: 'stop' | 'length' | undefined): boolean {
    if (outcome === undefined && this.#pending.length === 1) return false;
    if (parseJson(call.arguments || '{}') !== undefined) return true;
    return outcome === 'stop' && (this.#pending.length > 1 || isBalanced(call.arguments));
  }

  #allows({ name }: Call): boolean {
    const { choice, parallel } = this.#rules;
    return (parallel || this.count === 0) && (typeof choice === 'string' ? name !== '' && choice !== 'none' : name === choice.name);
  }
}
