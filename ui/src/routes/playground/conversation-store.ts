import type { Storage } from '../../app/storage.ts';
import { Conversation } from './conversation.ts';

export const MAX_CONVERSATIONS = 50;
/** The maximum length of the JSON of one identity's conversations. Browsers allow about five million characters per origin. */
export const MAX_STORED_CHARACTERS = 1_000_000;

/** One identity's conversations in the browser's storage. Each call reads the storage again, because other tabs write to it too. */
export interface ConversationStore {
  /** The most recently changed first. */
  list(): Conversation[];
  /** Drops the oldest conversations to stay within the limits. False if this one is too large, or the storage refuses it. */
  save(conversation: Conversation): boolean;
  remove(id: string): void;
  clear(): void;
}

/**
 * @param storage may throw, if the browser blocks storage
 * @param owner by tenant and key name, because each sign-in creates a session key with a new id
 */
export function createConversationStore(
  storage: () => Storage,
  owner: { readonly tenant: string; readonly name: string },
): ConversationStore {
  const key = `corpgrid.conversations.${JSON.stringify([owner.tenant, owner.name])}`;

  function list(): Conversation[] {
    try {
      const stored: unknown = JSON.parse(storage().getItem(key) ?? '[]');
      return Array.isArray(stored) ? stored.flatMap((one) => Conversation.safeParse(one).data ?? []) : [];
    } catch {
      return [];
    }
  }

  /** Writes as many from the start of the list as fit, and returns false if not even the first does. */
  function write(conversations: readonly Conversation[]): boolean {
    let characters = 1;
    const texts = conversations.slice(0, MAX_CONVERSATIONS).map((one) => JSON.stringify(one));
    const fitting = texts.filter((text) => (characters += text.length + 1) <= MAX_STORED_CHARACTERS);
    if (fitting.length === 0 && conversations.length > 0) return false;
    try {
      if (fitting.length === 0) storage().removeItem(key);
      else storage().setItem(key, `[${fitting.join()}]`);
      return true;
    } catch {
      return false;
    }
  }

  const without = (id: string): Conversation[] => list().filter((one) => one.id !== id);
  return {
    list,
    save: (conversation) => write([conversation, ...without(conversation.id)]),
    remove: (id) => void write(without(id)),
    clear: () => void write([]),
  };
}
