import { getContext, onDestroy, setContext, untrack } from 'svelte';
import { SvelteMap } from 'svelte/reactivity';

import { personName } from '#contract/api/person.ts';

import { checksumOf } from '../live/checksum.ts';
import { editsOf, fieldOfPath, type StoredDraft, storedDraft, valueAt, withEdits } from '../parts/form/draft-values.ts';
import { useRouter, useSession } from './context.ts';
import { drafts, tabStorage } from './storage.ts';

export interface Draft {
  readonly wasRestored: boolean;
  /** What the draft could not restore, and the user has not entered again. */
  readonly missing: readonly { readonly field: string; readonly files: readonly string[]; readonly typed: unknown }[];
  /** Asks the user for a top-level field again, and shows what was typed. */
  lose(field: string, typed: unknown): void;
  ignoreMissing(): void;
  /** The form's input is submitted or unwanted, so the form opens empty next time. */
  discard(): void;
}

/** `bases` has the checksum of each edited value before its edit. */
type KeptDraft = StoredDraft & { readonly bases: Readonly<Record<string, number>> };

/** The draft of an enclosing component. */
export const useDraft = (): Draft | undefined => getContext(keepDraft);

/**
 * Keeps the edited values of a form in this tab until sign-out, so that the others are current when it opens again. Files and secrets stay
 * only in memory; after a reload, the form asks for them. Call it while the component initialises.
 *
 * @param options.isPage the form cannot be cancelled, so only `discard` ends its draft
 * @param options.saved the values without edits, if they change while the form is open
 */
export function keepDraft<T extends object>(
  form: string,
  read: () => T,
  restore: (kept: T) => unknown,
  { isPage = false, saved }: { isPage?: boolean; saved?: () => T } = {},
): Draft {
  const session = useSession();
  const { address } = useRouter();
  const { pathname } = address.get();
  const { tenant, name = '' } = session.identity.get() ?? {};
  // By person, so that a draft outlasts a session that expires or is renewed in another tab.
  const id = `corpgrid.draft.${JSON.stringify([tenant, personName(name), pathname, form])}`;
  const snapshot = (): T => $state.snapshot(untrack(read)) as T;
  const initial = snapshot();
  const kept = (drafts.get(id) ?? JSON.parse(tabStorage.getItem(id) ?? 'null')) as KeptDraft | null;
  // The user has not seen a value that someone else has changed since, so the draft must not replace it.
  const { current = [], outdated = [] } = Object.groupBy(Object.entries(kept?.edits ?? {}), ([path, value]) =>
    [kept?.bases[path], checksumOf(value)].includes(checksumOf(valueAt(initial, path))) ? 'current' : 'outdated',
  );
  if (kept !== null) restore(withEdits(snapshot(), Object.fromEntries(current)));
  const typed = new Map(outdated);
  const missing = new SvelteMap([...Object.entries(kept?.withheld ?? {}), ...outdated.map(([path]) => [path, []] as const)]);
  let isWanted = true;

  $effect(() => {
    const before = saved?.() ?? initial;
    const edits = editsOf(before, read());
    const bases = Object.fromEntries(Object.keys(edits).map((path) => [path, checksumOf(valueAt(before, path))]));
    const stored = storedDraft(edits);
    for (const [path, names] of missing) {
      const lacking = names.filter((name) => !stored.withheld[path]?.includes(name));
      if (path in edits && lacking.length === 0) missing.delete(path);
      else if (lacking.length < names.length) missing.set(path, lacking);
    }
    if (!isWanted || Object.keys(edits).length + missing.size === 0) return forget();
    const withheld = Object.fromEntries(missing);
    drafts.set(id, { edits, bases, withheld });
    const all = Object.entries(stored.withheld).map(([path, names]) => [path, [...names, ...(withheld[path] ?? [])]]);
    tabStorage.setItem(id, JSON.stringify({ ...stored, bases, withheld: { ...withheld, ...Object.fromEntries(all) } }));
  });
  // A form that closes while its page and the session stay was cancelled or submitted.
  onDestroy(() => isPage || session.isClosed || address.get().pathname !== pathname || forget());

  function forget(): void {
    drafts.delete(id);
    tabStorage.removeItem(id);
  }

  return setContext<Draft>(keepDraft, {
    wasRestored: kept !== null,
    get missing() {
      return Array.from(missing, ([path, files]) => ({ field: fieldOfPath(path), files, typed: typed.get(path) }));
    },
    lose(field, value) {
      const path = JSON.stringify([field]);
      typed.set(path, value);
      missing.set(path, []);
    },
    ignoreMissing: () => missing.clear(),
    discard() {
      isWanted = false;
      forget();
    },
  });
}
