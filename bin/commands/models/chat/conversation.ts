import { GridError } from '#runtime/errors.ts';
import type { ChatRequest, TextMessage } from '#sdk/client/stream-chat.ts';

import { CHAT_SETTINGS } from './chat-settings.ts';

/** The state of a chat: its model, settings and history. */
export class Conversation {
  model: string;
  system: string;
  readonly #fields: Record<string, unknown>;
  #history: TextMessage[] = [];

  /** @param fields further fields of each request */
  constructor(model: string, system = '', fields: Readonly<Record<string, unknown>> = {}) {
    this.model = model;
    this.system = system;
    this.#fields = { ...fields };
  }

  request(message: string): ChatRequest {
    const system: TextMessage[] = this.system === '' ? [] : [{ role: 'system', content: this.system }];
    return { ...this.#fields, model: this.model, messages: [...system, ...this.#history, { role: 'user', content: message }] };
  }

  /** Adds an exchange. One without a reply is left out, because many chat templates need the roles to alternate. */
  record(message: string, reply: string): void {
    if (reply !== '') this.#history.push({ role: 'user', content: message }, { role: 'assistant', content: reply });
  }

  /** Removes the last exchange. Returns false if there is none. */
  undo(): boolean {
    return this.#history.splice(-2).length > 0;
  }

  clear(): void {
    this.#history = [];
  }

  /**
   * @param value an empty one restores the default
   * @throws GridError for an unknown setting or an invalid value
   */
  set(name: string, value: string): void {
    const setting = CHAT_SETTINGS.find((known) => known.name === name);
    if (setting === undefined) {
      const fix = `give one of ${CHAT_SETTINGS.map((known) => known.name).join(', ')}`;
      throw new GridError('BAD_CONFIGURATION', `there is no setting ${JSON.stringify(name)}`, { path: '/set', fix });
    }
    this.#fields[setting.field] = value === '' ? undefined : setting.parse(value, name);
  }
}
