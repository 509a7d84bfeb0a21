import type { ProblemJson } from '#contract/api/live.ts';

import type { GridHttp } from '../../live/grid-http.ts';
import { asProblem, GridProblem } from '../../live/problem.ts';
import { createSource, type Source } from '../../live/source.ts';
import type { Timing } from '../../live/timing.ts';
import type { Verifier } from '../../worker/verifier.ts';
import type { ConversationStore } from './conversation-store.ts';
import { type Conversation, type Exchange, NO_SAMPLING, type Reply, requestOf } from './conversation.ts';
import { emptyReply, streamCompletion } from './stream-completion.ts';

/**
 * The playground's state: idle ──send──▶ streaming ──end, stop or error──▶ idle. A reply with any output joins the conversation. Without
 * output, its prompt becomes the draft again.
 */
export interface PlaygroundView {
  readonly conversation: Conversation;
  /** The exchange that is streaming. */
  readonly pending: Exchange | null;
  readonly problem: ProblemJson | null;
  readonly saved: readonly Conversation[];
  /** The open conversation could not be stored. */
  readonly isUnsaved: boolean;
  /** The completions whose receipts are being verified. */
  readonly verifying: readonly string[];
}

export interface Playground {
  readonly view: Source<PlaygroundView>;
  /** Stops a running reply, and opens a stored conversation. For any other id it starts a new one with the present settings. */
  open(id: string): void;
  edit(change: Partial<Pick<Conversation, 'model' | 'mode' | 'system' | 'sampling' | 'draft'>>): void;
  /** Sends the draft, and resolves when the reply has ended and its receipt is verified. */
  send(): Promise<void>;
  /** Removes the last exchange, and makes its prompt the start of the draft. */
  undo(): void;
  stop(): void;
  verify(completion: string): Promise<void>;
  clearProblem(): void;
  /** Deletes one stored conversation, or all. */
  remove(id?: string): void;
  /** Stops a running reply and stores everything, as before the page is left. */
  flush(): void;
}

export interface PlaygroundOptions {
  readonly http: Pick<GridHttp, 'openCompletion' | 'completionReceipt'>;
  readonly timing: Timing;
  readonly store: ConversationStore;
  readonly verifier: Pick<Verifier, 'verifyCompletion'>;
  readonly gridKey: string;
  readonly newId: () => string;
}

const SAVE_DELAY_MS = 400;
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
    verifying: [],
  });
  const editor = createEditor(view, options);
  const { update, change, save } = editor;
  const verify = (completion: string): Promise<void> => verifyReply(completion, editor, options);
  const { send, stop } = createReplies(editor, options, verify);

  function flush(): void {
    stop();
    save();
  }

  function open(id: string): void {
    flush();
    const saved = store.list();
    const { model, mode, sampling } = view.get().conversation;
    update({
      conversation: saved.find((one) => one.id === id) ?? { ...blank(), model, mode, sampling },
      saved,
      problem: null,
      isUnsaved: false,
    });
  }

  return {
    view,
    open,
    edit: change,
    send,
    stop,
    verify,
    flush,
    clearProblem: () => update({ problem: null }),
    undo() {
      const { exchanges, draft } = view.get().conversation;
      const last = exchanges.at(-1);
      if (view.get().pending === null && last !== undefined)
        change({ exchanges: exchanges.slice(0, -1), draft: joined(last.prompt, draft) });
    },
    remove(id) {
      if ((id ?? view.get().conversation.id) === view.get().conversation.id) open('');
      if (id === undefined) store.clear();
      else store.remove(id);
      update({ saved: store.list() });
    },
  };
}

/** The open conversation. A change of it is stored after a short delay, or by `save`. */
interface Editor {
  readonly view: Source<PlaygroundView>;
  readonly update: (change: Partial<PlaygroundView>) => void;
  readonly change: (fields: Partial<Conversation>) => void;
  readonly save: () => void;
}

function createEditor(view: ReturnType<typeof createSource<PlaygroundView>>, { timing, store }: PlaygroundOptions): Editor {
  const update = (change: Partial<PlaygroundView>): void => view.set({ ...view.get(), ...change });
  let cancelSave: (() => void) | null = null;

  function change(fields: Partial<Conversation>): void {
    update({ conversation: { ...view.get().conversation, ...fields, updatedAt: timing.now() } });
    cancelSave ??= timing.after(SAVE_DELAY_MS, save);
  }

  /** Writes only after a change, so that an idle tab does not overwrite what another tab has stored. */
  function save(): void {
    if (cancelSave === null) return;
    cancelSave();
    cancelSave = null;
    const { conversation, pending } = view.get();
    const draft = conversation.draft || (pending?.prompt ?? '');
    const isEmpty = conversation.exchanges.length === 0 && draft === '' && conversation.system === '';
    if (isEmpty) store.remove(conversation.id);
    update({ isUnsaved: !isEmpty && !store.save({ ...conversation, draft }), saved: store.list() });
  }

  return { view, update, change, save };
}

/** Streams one reply at a time into the conversation. */
function createReplies(
  { view, update, change, save }: Editor,
  { http, timing }: PlaygroundOptions,
  verify: Playground['verify'],
): Pick<Playground, 'send' | 'stop'> {
  /** `latest` is ahead of the view by at most one frame. */
  let running: { readonly abort: AbortController; latest: Exchange } | null = null;

  function finish(exchange: Exchange, problem: ProblemJson | null = null): void {
    running = null;
    const { exchanges, draft } = view.get().conversation;
    const { content, reasoning, end } = exchange.reply;
    const hasReply = content + reasoning !== '' || end === 'complete' || end === 'length';
    update({ pending: null, problem });
    change(hasReply ? { exchanges: [...exchanges, exchange] } : { draft: joined(exchange.prompt, draft) });
    save();
  }

  function stop(): void {
    if (running === null) return;
    running.abort.abort();
    finish(running.latest);
  }

  async function send(): Promise<void> {
    const { conversation } = view.get();
    const { draft: prompt, model } = conversation;
    if (running !== null || prompt.trim() === '') return;
    const run = { abort: new AbortController(), latest: { prompt, reply: emptyReply(model) } };
    running = run;
    update({ pending: run.latest, problem: null });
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

async function verifyReply(completion: string, { view, update, change, save }: Editor, options: PlaygroundOptions): Promise<void> {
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
    const found = find();
    if (found === undefined) return;
    const verified = { ...found, reply: { ...found.reply, receipt: verdict, device: device ?? found.reply.device } };
    change({ exchanges: view.get().conversation.exchanges.map((one) => (one === found ? verified : one)) });
    save();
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
