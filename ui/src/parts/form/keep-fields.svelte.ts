import { tick } from 'svelte';

import { type Draft, keepDraft } from '../../app/keep-draft.svelte.ts';

type Control = HTMLInputElement | HTMLSelectElement | HTMLTextAreaElement;
type Value = string | boolean;

const CONTROLS = ':is(input, select, textarea):not([data-secret], [type=file], [type=radio])';

const isCheckbox = (control: Control): control is HTMLInputElement => control.type === 'checkbox';
const valueOf = (control: Control): Value => (isCheckbox(control) ? control.checked : control.value);
const nameOf = (control: Control): string =>
  (isCheckbox(control) && control.labels?.[0]?.textContent) || control.name || (control.labels?.[0]?.textContent ?? '');

/**
 * The draft of a dialog's form, taken from its controls, except those with `data-secret`. If someone else has changed an edited field
 * meanwhile, the form shows that value and asks for the field again. Call it while the component initialises.
 */
export function keepFields(title: string, formOf: () => HTMLFormElement | undefined): Draft {
  let edits = $state<Record<string, [before: Value, after: Value] | undefined>>({});
  const draft = keepDraft(
    JSON.stringify([new URLSearchParams(location.search).get('tab'), title]),
    () => edits,
    (kept) => (edits = kept),
  );
  const initial = new WeakMap<Control, Value>();

  function record({ target }: Event): void {
    const control = target as Control;
    if (!initial.has(control)) return;
    // Another field may have set a checkbox since the form opened.
    const before = isCheckbox(control) ? (edits[nameOf(control)]?.[0] ?? !control.checked) : (initial.get(control) ?? '');
    edits[nameOf(control)] = before === valueOf(control) ? undefined : [before, valueOf(control)];
  }

  function restore(control: Control): void {
    if (initial.has(control)) return;
    initial.set(control, valueOf(control));
    const [before, after] = edits[nameOf(control)] ?? [];
    if (after === undefined || after === valueOf(control)) return;
    if (before === valueOf(control)) Object.assign(control, isCheckbox(control) ? { checked: after } : { value: after });
    if (after === valueOf(control)) for (const type of ['input', 'change']) control.dispatchEvent(new Event(type, { bubbles: true }));
    else {
      edits[nameOf(control)] = undefined;
      draft.lose(nameOf(control), after);
    }
  }

  $effect(() => {
    const form = formOf();
    if (form === undefined) return undefined;
    async function restoreAll(): Promise<void> {
      const controls = [...(form?.querySelectorAll<Control>(CONTROLS) ?? [])];
      // A list that appears late may set a checkbox that was restored before it.
      const isLate = controls.some((control) => control.type === 'select-one' && !initial.has(control));
      for (const control of isLate ? controls.filter(isCheckbox) : []) initial.delete(control);
      for (const control of controls) if (!initial.has(control)) await tick().then(() => restore(control));
    }
    // Some controls appear only after a request, or after another one has its value.
    const observer = new MutationObserver(() => void restoreAll());
    observer.observe(form, { childList: true, subtree: true });
    form.addEventListener('input', record);
    void restoreAll();
    return () => observer.disconnect();
  });
  return draft;
}
