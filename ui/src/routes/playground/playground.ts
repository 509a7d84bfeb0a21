import type { ProblemJson } from '#contract/api/live.ts';

import type { GridHttp } from '../../live/grid-http.ts';
import { asProblem, GridProblem } from '../../live/problem.ts';
import { createSource, type Source } from '../../live/source.ts';
import type { Timing } from '../../live/timing.ts';
import type { Verifier } from '../../worker/verifier.ts';
import { createEditor, type Editor, type EditorView } from './conversation-editor.ts';
import type { ConversationStore } from './conversation-store.ts';
import { type Conversation, type Exchange, NO_SAMPLING, type Reply, requestOf } from './conversation.ts';
import { emptyReply, streamCompletion } from './stream-completion.ts';

/**
 * The playground's state: idle ──send──▶ streaming ──end, stop or error──▶ idle. A reply with any output joins the conversation. Without
 * output, its prompt becomes the draft again.
 */
export interface PlaygroundView extends EditorView {
  readonly problem: ProblemJson | null;
  /** What `restore` can bring back, the latest last. */
  readonly deletions: readonly Deletion[];
  /** The completions whose receipts are being verified. */
  readonly verifying: readonly string[];
}

interface Deletion {
  readonly what: 'conversation' | 'conversations' | 'last reply';
  /** False if the storage has no room. */
  readonly restore: () => boolean;
}

export interface Playground {
  readonly view: Source<PlaygroundView>;
  /** Stops a running reply, and opens a stored conversation. For any other id it starts a new one with the present settings. */
  open(id: string): void;
  edit(change: Partial<Pick<Conversation, 'model' | 'mode' | 'system' | 'sampling' | 'draft'>>): void;
  /** Sends the draft, and resolves when the reply has ended and its receipt is verified. */
  send(): Promise<void>;
  /** Removes the last exchange, and makes its prompt the start of the draft. */
  editLast(): void;
  stop(): void;
  verify(completion: string): Promise<void>;
  clearProblem(): void;
  /** Deletes one stored conversation, or all. */
  remove(id?: string): void;
  /** Undoes the latest deletion. */
  restore(): void;
  /** Shows what another tab has stored. */
  sync(): void;
  /** Stops a running reply and stores everything, as before the page is left. */
  flush(): void;
  /** Flushes, and stores nothing afterwards. */
  close(): void;
}

export interface PlaygroundOptions {
  readonly http: Pick<GridHttp, 'openCompletion' | 'completionReceipt'>;
  readonly timing: Timing;
  readonly store: ConversationStore;
  readonly verifier: Pick<Verifier, 'verifyCompletion'>;
  readonly gridKey: string;
  readonly newId: () => string;
}

/** The coordinator stores a receipt shortly after the stream ends. */
const RECEIPT_DELAYS_MS = [300, 1_000];

export function createPlayground(options: PlaygroundOptions): Playground {
  const { store, newId } = options;
  const blank = (): Conversation => ({
    id: newId(),
    updatedAt: 0,
    model: '',
    mode: 'chat',
    system: '',
    sampling: NO_SAMPLING,
    exchanges: [],
    draft: '',
  });
  const view = createSource<PlaygroundView>({
    conversation: blank(),
    pending: null,
    problem: null,
    saved: store.list(),
    isUnsaved: false,
    deletions: [],
    verifying: [],
  });
  const update = (change: Partial<PlaygroundView>): void => view.set({ ...view.get(), ...change });
  const parts = { ...createEditor(() => view.get(), update, options), view, update };
  const verify = (completion: string): Promise<void> => verifyReply(completion, parts, options);
  const { send, stop } = createReplies(parts, options, verify);

  function flush(): void {
    stop();
    parts.save();
  }

  function open(id: string): void {
    flush();
    const { model, mode, sampling } = view.get().conversation;
    parts.load(store.list().find((one) => one.id === id) ?? { ...blank(), model, mode, sampling });
    update({ problem: null, deletions: withoutReplies(view.get()) });
  }

  return {
    view,
    open,
    edit: parts.change,
    send,
    stop,
    verify,
    flush,
    close() {
      flush();
      parts.load(blank());
    },
    clearProblem: () => update({ problem: null }),
    sync() {
      const { conversation, saved, pending } = view.get();
      const isAmong = (list: readonly Conversation[]): boolean => list.some(({ id }) => id === conversation.id);
      if (pending === null && isAmong(saved) && !isAmong(store.list())) open('');
      else parts.sync();
    },
    ...createDeletions(parts, store, open),
  };
}

interface Parts extends Editor {
  readonly view: Source<PlaygroundView>;
  readonly update: (change: Partial<PlaygroundView>) => void;
}

/** A reply can be restored only until its conversation continues or is closed. */
const withoutReplies = ({ deletions }: PlaygroundView): Deletion[] => deletions.filter(({ what }) => what !== 'last reply');

function createDeletions(
  { view, update, change, changeExchanges, sync }: Parts,
  store: ConversationStore,
  open: Playground['open'],
): Pick<Playground, 'editLast' | 'remove' | 'restore'> {
  const remember = (deletion: Deletion): void => update({ deletions: [...view.get().deletions, deletion] });
  return {
    editLast() {
      sync();
      const { exchanges, draft } = view.get().conversation;
      const last = exchanges.at(-1);
      if (view.get().pending !== null || last === undefined) return;
      change({ draft: joined(last.prompt, draft) });
      changeExchanges((all) => all.slice(0, -1));
      const restore = (): boolean => {
        if (view.get().conversation.draft === joined(last.prompt, draft)) change({ draft });
        changeExchanges((all) => all.toSpliced(exchanges.length - 1, 0, last));
        return true;
      };
      remember({ what: 'last reply', restore });
    },
    remove(id) {
      if (id === undefined || id === view.get().conversation.id) open('');
      const removed = store.list().filter((one) => one.id === (id ?? one.id));
      for (const one of removed) store.remove(one.id);
      // Another tab may have stored the conversation again meanwhile, with more exchanges.
      const restoreOne = (one: Conversation): boolean => {
        const present = store.list().find((other) => other.id === one.id);
        const lacks = one.exchanges.filter(({ prompt }) => !present?.exchanges.some((other) => other.prompt === prompt));
        return store.save(present ? { ...present, exchanges: [...lacks, ...present.exchanges] } : one);
      };
      remember({ what: removed.length > 1 ? 'conversations' : 'conversation', restore: () => removed.every(restoreOne) });
      sync();
    },
    restore() {
      const { deletions } = view.get();
      const problem = { code: 'TOO_LARGE', message: 'The browser’s storage is full.', fix: 'Shorten or delete other conversations.' };
      update(deletions.at(-1)?.restore() === false ? { problem } : { deletions: deletions.slice(0, -1) });
      sync();
    },
  };
}

/** Streams one reply at a time into the conversation. */
function createReplies(
  { view, update, change, changeExchanges, save, sync }: Parts,
  { http, timing }: PlaygroundOptions,
  verify: Playground['verify'],
): Pick<Playground, 'send' | 'stop'> {
  /** `latest` is ahead of the view by at most one frame. */
  let running: { readonly abort: AbortController; latest: Exchange } | null = null;

  function finish(exchange: Exchange, problem: ProblemJson | null = null): void {
    running = null;
    const { content, reasoning, end } = exchange.reply;
    const hasReply = content + reasoning !== '' || end === 'complete' || end === 'length';
    update({ pending: null, problem });
    if (hasReply) return changeExchanges((all) => [...all, exchange]);
    change({ draft: joined(exchange.prompt, view.get().conversation.draft) });
    save();
  }

  function stop(): void {
    if (running === null) return;
    running.abort.abort();
    finish(running.latest);
  }

  async function send(): Promise<void> {
    sync();
    const { conversation } = view.get();
    const { draft: prompt, model } = conversation;
    if (running !== null || prompt.trim() === '') return;
    const run = { abort: new AbortController(), latest: { prompt, reply: emptyReply(model) } };
    running = run;
    update({ pending: run.latest, problem: null, deletions: withoutReplies(view.get()) });
    change({ draft: '' });
    save();
    const show = (): void => void (running === run && view.get().pending !== run.latest && update({ pending: run.latest }));
    const onChange = (reply: Reply): void => {
      run.latest = { prompt, reply };
      timing.nextFrame(show);
    };
    let reply: Reply;
    try {
      reply = await streamCompletion(requestOf(conversation, prompt), {
        http,
        now: () => timing.now(),
        signal: run.abort.signal,
        onChange,
      });
    } catch (error) {
      const problem = asProblem(error, { code: 'INTERNAL', message: 'The reply was interrupted.' });
      if (running === run) finish({ prompt, reply: { ...run.latest.reply, end: 'failed' } }, problem);
      return;
    }
    if (running !== run) return;
    finish({ prompt, reply });
    if (reply.completion !== null) await verify(reply.completion);
  }

  return { send, stop };
}

async function verifyReply(completion: string, { view, update, changeExchanges }: Parts, options: PlaygroundOptions): Promise<void> {
  const { verifier, gridKey } = options;
  const find = (): Exchange | undefined => view.get().conversation.exchanges.find(({ reply }) => reply.completion === completion);
  const { content, reasoning } = find()?.reply ?? emptyReply('');
  update({ verifying: [...view.get().verifying, completion] });
  try {
    const receipt = await fetchReceipt(completion, options);
    const none = {
      state: 'none',
      cause: 'the model’s engine reports no tokens, or the receipt is no longer retained',
      device: null,
    } as const;
    const { device, ...verdict } =
      receipt === null ? none : await verifier.verifyCompletion(receipt, { completion, content, reasoning, gridKey });
    // Another conversation may be open by now.
    if (find() === undefined) return;
    const verified = (one: Exchange): Exchange => ({
      ...one,
      reply: { ...one.reply, receipt: verdict, device: device ?? one.reply.device },
    });
    changeExchanges((all) => all.map((one) => (one.reply.completion === completion ? verified(one) : one)));
  } catch (error) {
    update({ problem: asProblem(error, { code: 'INTERNAL', message: 'The receipt could not be verified.', fix: 'Reload this page.' }) });
  } finally {
    update({ verifying: view.get().verifying.filter((one) => one !== completion) });
  }
}

async function fetchReceipt(completion: string, options: PlaygroundOptions, delays = RECEIPT_DELAYS_MS): Promise<unknown> {
  try {
    return await options.http.completionReceipt(completion);
  } catch (error) {
    if (!(error instanceof GridProblem) || error.problem.code !== 'NOT_FOUND') throw error;
    const [delay, ...later] = delays;
    if (delay === undefined) return null;
    await new Promise<void>((resolve) => options.timing.after(delay, resolve));
    return fetchReceipt(completion, options, later);
  }
}

function joined(prompt: string, draft: string): string {
  return draft === '' ? prompt : `${prompt}\n${draft}`;
}
