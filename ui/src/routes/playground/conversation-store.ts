import { CONVERSATIONS_ITEM, type Storage } from '../../app/storage.ts';
import { Conversation } from './conversation.ts';

/** The maximum length of the JSON of one identity's conversations. Browsers allow about five million characters per origin. */
export const MAX_STORED_CHARACTERS = 1_000_000;

/** One identity's conversations in the browser's storage. Each call reads the storage again, because other tabs write to it too. */
export interface ConversationStore {
  /** The most recently changed first. */
  list(): Conversation[];
  /** False if there is no room for it. No other conversation is dropped. */
  save(conversation: Conversation): boolean;
  remove(id: string): void;
}

/**
 * @param storage may throw, if the browser blocks storage
 * @param owner by tenant and key name, because each sign-in creates a session key with a new id
 */
export function createConversationStore(
  storage: () => Storage,
  owner: { readonly tenant: string; readonly name: string },
): ConversationStore {
  const key = `${CONVERSATIONS_ITEM}${JSON.stringify([owner.tenant, owner.name])}`;

  function list(): Conversation[] {
    try {
      const stored: unknown = JSON.parse(storage().getItem(key) ?? '[]');
      return Array.isArray(stored) ? stored.flatMap((one) => Conversation.safeParse(one).data ?? []) : [];
    } catch {
      return [];
    }
  }

  function write(conversations: readonly Conversation[]): boolean {
    const text = JSON.stringify(conversations);
    if (text.length > MAX_STORED_CHARACTERS) return false;
    try {
      if (conversations.length === 0) storage().removeItem(key);
      else storage().setItem(key, text);
      return true;
    } catch {
      return false;
    }
  }

  const without = (id: string): Conversation[] => list().filter((one) => one.id !== id);
  return {
    list,
    save: (conversation) => write([conversation, ...without(conversation.id)].toSorted((a, b) => b.updatedAt - a.updatedAt)),
    remove: (id) => void write(without(id)),
  };
}
