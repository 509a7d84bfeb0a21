export const CONVERSATIONS_ITEM = 'corpgrid.conversations.';

export interface Storage {
  getItem(name: string): string | null;
  setItem(name: string, value: string): void;
  removeItem(name: string): void;
}

/** Removes what a user has entered: the playground's conversations, and all that this tab stores. */
export function clearUserData(): void {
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
