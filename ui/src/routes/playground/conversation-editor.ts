import type { Timing } from '../../live/timing.ts';
import type { ConversationStore } from './conversation-store.ts';
import type { Conversation, Exchange } from './conversation.ts';

export interface EditorView {
  readonly conversation: Conversation;
  /** The exchange that is streaming. */
  readonly pending: Exchange | null;
  readonly saved: readonly Conversation[];
  /** The open conversation could not be stored. */
  readonly isUnsaved: boolean;
}

/** The open conversation. Each change is applied to its stored version, so that the changes of other tabs stay. */
export interface Editor {
  readonly load: (conversation: Conversation) => void;
  /** The change is stored after a short delay, or by `save`. */
  readonly change: (fields: Partial<Conversation>) => void;
  /** The change is stored at once. */
  readonly changeExchanges: (next: (exchanges: readonly Exchange[]) => readonly Exchange[]) => void;
  readonly save: () => void;
  /** Shows what other tabs have stored, except their drafts. */
  readonly sync: () => void;
}

const SAVE_DELAY_MS = 400;

export function createEditor(
  view: () => EditorView,
  update: (change: Partial<EditorView>) => void,
  { timing, store }: { timing: Timing; store: ConversationStore },
): Editor {
  let unsaved: Partial<Conversation> = {};
  /** The stored draft as this tab has loaded or written it. Any other one was typed in another tab. */
  let ownDraft = '';
  let cancelSave: (() => void) | null = null;

  function load(conversation: Conversation): void {
    unsaved = {};
    ownDraft = conversation.draft;
    update({ conversation, saved: store.list(), isUnsaved: false });
  }

  function sync(): Conversation | undefined {
    const { conversation } = view();
    const saved = store.list();
    const stored = saved.find(({ id }) => id === conversation.id);
    update({ saved, conversation: { ...conversation, ...stored, ...unsaved, draft: conversation.draft } });
    return stored;
  }

  function change(fields: Partial<Conversation>): void {
    unsaved = { ...unsaved, ...fields, updatedAt: timing.now() };
    update({ conversation: { ...view().conversation, ...unsaved } });
    cancelSave ??= timing.after(SAVE_DELAY_MS, save);
  }

  function save(): void {
    cancelSave?.();
    cancelSave = null;
    if (Object.keys(unsaved).length === 0) return;
    const storedDraft = sync()?.draft ?? '';
    const { conversation, pending } = view();
    const typed = conversation.draft || (pending?.prompt ?? '');
    const draft = storedDraft === ownDraft ? typed : ('draft' in unsaved && conversation.draft) || storedDraft;
    const isEmpty = conversation.exchanges.length === 0 && draft === '' && conversation.system === '';
    if (isEmpty) store.remove(conversation.id);
    const isUnsaved = !isEmpty && !store.save({ ...conversation, draft });
    update({ isUnsaved, saved: store.list() });
    if (isUnsaved) return;
    unsaved = {};
    ownDraft = typed;
  }

  function changeExchanges(next: Parameters<Editor['changeExchanges']>[0]): void {
    sync();
    change({ exchanges: next(view().conversation.exchanges) });
    save();
  }

  return { load, change, changeExchanges, save, sync };
}
