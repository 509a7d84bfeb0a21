import type { ToolUse } from '#contract/inference/generation.ts';

import { ServedError } from '../http-engine/http-client.ts';
import type { CallDelta } from './upstream-chunks.ts';

const MAX_CHARACTERS = 1_000_000;

interface Call {
  readonly id: string | null | undefined;
  name: string;
  arguments: string;
}

/** Collects the tool calls of one completion, which arrive in pieces. */
export class UpstreamCalls {
  readonly #calls: Call[] = [];
  /** The last call of each index. */
  readonly #at = new Map<number, Call>();
  #size = 0;

  add(deltas: readonly CallDelta[]): void {
    for (const { index, id, function: call } of deltas) {
      const { name, arguments: json } = { name: call?.name ?? '', arguments: call?.arguments ?? '' };
      let known = index == null ? this.#calls.at(-1) : this.#at.get(index);
      // Ollama uses one index for all calls, and Gemini sends none. Some versions of vLLM send a new id with each fragment, and the name
      // only with the first.
      if (known === undefined || (name !== '' && (index == null || (id && id !== known.id)))) {
        known = { id, name: '', arguments: '' };
        this.#calls.push(known);
        if (index != null) this.#at.set(index, known);
      }
      known.name += name;
      known.arguments += json;
      this.#size += name.length + json.length;
      if (this.#size > MAX_CHARACTERS) throw new ServedError('UPSTREAM', 'the server sent calls of more than 1,000,000 characters');
    }
  }

  /** The calls that the request allows. A server may have ignored its `choice` or `parallel`. */
  allowedBy({ choice, parallel }: Pick<ToolUse, 'choice' | 'parallel'>): { name: string; arguments: string }[] {
    return this.#calls
      .filter(({ name }) => (typeof choice === 'string' ? name !== '' && choice !== 'none' : name === choice.name))
      .slice(0, parallel ? undefined : 1)
      .map(({ name, arguments: json }) => ({ name, arguments: json === '' ? '{}' : json }));
  }
}
