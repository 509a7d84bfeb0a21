import type { Storage } from './storage.ts';

/** The API key with which this browser is signed in. All tabs share it, except one that has a key of its own. */
export interface KeyStore {
  read(): string | null;
  /** The key of the other tabs. */
  shared(): string | null;
  /** Saves the key for all tabs, unless it is this tab's own. */
  save(key: string): void;
  /** Gives this tab a key of its own. With null, it uses the shared one again. */
  setOwn(key: string | null): void;
  /** Removes the key that `read` returns. */
  clear(): void;
}

export const KEY_ITEM = 'corpgrid.key';

export function createKeyStore(browser: Storage, tab: Storage): KeyStore {
  return {
    read: () => tab.getItem(KEY_ITEM) ?? browser.getItem(KEY_ITEM),
    shared: () => browser.getItem(KEY_ITEM),
    save(key) {
      if (tab.getItem(KEY_ITEM) === key) return;
      tab.removeItem(KEY_ITEM);
      browser.setItem(KEY_ITEM, key);
    },
    setOwn: (key) => (key === null ? tab.removeItem(KEY_ITEM) : tab.setItem(KEY_ITEM, key)),
    clear: () => (tab.getItem(KEY_ITEM) === null ? browser : tab).removeItem(KEY_ITEM),
  };
}

/** The key or sign-in code in a URL's fragment, which no server receives, and the fragment without it. Null if there is none. */
export function keyFromFragment(hash: string, name: 'key' | 'code' = 'key'): { key: string; rest: string } | null {
  const fragment = new URLSearchParams(hash.replace(/^#/, ''));
  const key = fragment.get(name)?.trim();
  if (!key) return null;
  fragment.delete(name);
  const rest = fragment.toString();
  return { key, rest: rest === '' ? '' : `#${rest}` };
}
