import { onDestroy } from 'svelte';

import { personName } from '#contract/api/person.ts';

import { useRouter, useSession } from './context.ts';

/** By person and form, so that a draft outlasts a session that expires or is renewed in another tab. */
const drafts = new Map<string, unknown>();

export const clearDrafts = (): void => drafts.clear();

export interface Draft {
  readonly wasRestored: boolean;
  /** The form's input is submitted or unwanted, so the form opens empty next time. */
  discard(): void;
}

/**
 * Keeps a form's input, with its files, while the user visits other pages. It stays in the tab's memory until sign-out or a reload. Call it
 * while the component initialises.
 */
export function keepDraft<T>(form: string, read: () => T, restore: (kept: T) => unknown): Draft {
  const session = useSession();
  const { tenant, name = '' } = session.identity.get() ?? {};
  const id = JSON.stringify([tenant, personName(name), form]);
  const wasRestored = drafts.has(id);
  if (wasRestored) restore(drafts.get(id) as T);
  drafts.delete(id);
  const { address } = useRouter();
  const { pathname } = address.get();
  let isWanted = true;
  // A form that closes while its page and the session stay was cancelled or submitted.
  onDestroy(() => isWanted && (session.isClosed || address.get().pathname !== pathname) && drafts.set(id, read()));
  return { wasRestored, discard: () => void (isWanted = false) };
}
