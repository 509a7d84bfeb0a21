export const CONVERSATIONS_ITEM = 'corpgrid.conversations.';

export interface Storage {
  getItem(name: string): string | null;
  setItem(name: string, value: string): void;
  removeItem(name: string): void;
}

export const tabStorage = tolerantStorage(() => sessionStorage);
/** The drafts of this tab's forms, with the values that must not be stored (keep-draft.svelte.ts). */
export const drafts = new Map<string, unknown>();

/** The number of the playground's conversations in this browser. */
export function countConversations(): number {
  try {
    const names = Object.keys(localStorage).filter((name) => name.startsWith(CONVERSATIONS_ITEM));
    return names.flatMap((name) => JSON.parse(localStorage.getItem(name) ?? '[]') as unknown[]).length;
  } catch {
    return 0;
  }
}

/** Removes what a user has entered: the playground's conversations, and all that this tab stores. */
export function clearUserData(): void {
  drafts.clear();
  try {
    sessionStorage.clear();
    for (const name of Object.keys(localStorage)) if (name.startsWith(CONVERSATIONS_ITEM)) localStorage.removeItem(name);
  } catch {
    // A browser that blocks storage has stored nothing.
  }
}

/** Storage that never throws. If the browser blocks it or it is full, values last as long as the page. */
export function tolerantStorage(open: () => Storage): Storage {
  /** The changes that the browser's storage refused. Null stands for a removal. */
  const unsaved = new Map<string, string | null>();
  function write(name: string, value: string | null): void {
    try {
      if (value === null) open().removeItem(name);
      else open().setItem(name, value);
      unsaved.delete(name);
    } catch {
      unsaved.set(name, value);
    }
  }
  return {
    getItem(name) {
      if (unsaved.has(name)) return unsaved.get(name) ?? null;
      try {
        return open().getItem(name);
      } catch {
        return null;
      }
    },
    setItem: write,
    removeItem: (name) => write(name, null),
  };
}
