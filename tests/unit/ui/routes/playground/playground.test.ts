import { describe, expect, it } from 'vitest';

import { manualTiming } from '#tests/support/manual-timing.ts';

import { createGridHttp } from '../../../../../ui/src/live/grid-http.ts';
import { createConversationStore, MAX_STORED_CHARACTERS } from '../../../../../ui/src/routes/playground/conversation-store.ts';
import { createPlayground } from '../../../../../ui/src/routes/playground/playground.ts';

const OWNER = { tenant: 'acme', name: 'ann' };
const event = (delta: object): string => `data: ${JSON.stringify({ choices: [{ delta }] })}\n\n`;
const END = 'data: {"choices":[],"usage":{"completion_tokens":3}}\n\ndata: [DONE]\n\n';

function setUp() {
  const items = new Map<string, string>();
  const storage = {
    getItem: (name: string) => items.get(name) ?? null,
    setItem: (name: string, value: string) => void items.set(name, value),
    removeItem: (name: string) => void items.delete(name),
  };
  const timing = manualTiming();
  const requests: unknown[] = [];
  /** The parts of the next stream. A function runs when the reader gets there. */
  const next: { parts: (string | (() => void))[]; refusal?: Response } = { parts: [] };
  const http = createGridHttp({
    base: '',
    key: 'k',
    async fetch(url, { body }) {
      if (url.startsWith('/api/receipts/')) return Response.json({});
      requests.push(JSON.parse(body as string));
      const pull = (controller: ReadableStreamDefaultController): void => {
        const part = next.parts.shift();
        if (part === undefined) controller.close();
        else controller.enqueue(new TextEncoder().encode(typeof part === 'string' ? part : (part() ?? '')));
      };
      return next.refusal ?? new Response(new ReadableStream({ pull }, { highWaterMark: 0 }), { headers: { 'x-corpgrid-receipt': 'r1' } });
    },
  });
  const store = createConversationStore(() => storage, OWNER);
  const verifier = { verifyCompletion: async () => ({ state: 'verified', cause: '', device: 'dev-2' }) as const };
  let ids = 0;
  const start = () => createPlayground({ http, timing, store, verifier, gridKey: '', newId: () => `c${++ids}` });
  const playground = start();
  playground.edit({ model: 'm' });
  function send(draft: string, ...parts: typeof next.parts): Promise<void> {
    next.parts = parts;
    playground.edit({ draft });
    return playground.send();
  }
  return { playground, start, send, store, storage, timing, requests, next, items };
}

describe('the playground', () => {
  it('streams a reply however the network splits it, measures it, and continues the conversation after a reload', async () => {
    const { playground, start, send, timing, requests } = setUp();
    playground.edit({ system: 'Be brief' });
    const [head, tail] = [event({ content: 'Hi' }).slice(0, 9), event({ content: 'Hi' }).slice(9)];
    await send(
      'One',
      () => timing.advance(700),
      event({ reasoning_content: 'Hm' }),
      head,
      () => timing.advance(100),
      tail,
      END,
    );
    await send('Two', END);
    expect(requests[1]).toMatchObject({ model: 'm', messages: ['Be brief', 'One', 'Hi', 'Two'].map((content) => ({ content })) });
    const reloaded = start();
    reloaded.open('c1');
    expect(reloaded.view.get().conversation.exchanges[0]).toMatchObject({
      prompt: 'One',
      reply: {
        content: 'Hi',
        reasoning: 'Hm',
        end: 'complete',
        firstTokenMs: 700,
        tokensPerSecond: 20,
        device: 'dev-2',
        receipt: { state: 'verified' },
      },
    });
  });

  it('keeps the text of a stopped or interrupted reply, and ignores a second send meanwhile', async () => {
    const { playground, send, store, requests } = setUp();
    const sendAgain = (): void => void (playground.edit({ draft: 'Next' }), playground.send());
    await send('One', event({ content: 'Once' }), sendAgain, () => playground.stop(), event({ content: ' upon' }), END);
    expect([requests.length, playground.view.get().conversation.draft]).toEqual([1, 'Next']);
    await send('Two', event({ content: 'Twice' }));
    expect(playground.view.get().problem?.code).toBe('INTERRUPTED');
    expect(store.list()[0]?.exchanges.map(({ reply }) => [reply.content, reply.end])).toEqual([
      ['Once', 'stopped'],
      ['Twice', 'failed'],
    ]);
  });

  it('restores the draft and shows the cause when a request is refused, also without an error code', async () => {
    const { playground, send, next } = setUp();
    next.refusal = Response.json({ error: { message: 'top_p is too large', type: 'invalid_request_error', code: null } }, { status: 400 });
    await send('One');
    expect(playground.view.get()).toMatchObject({
      problem: { message: 'top_p is too large' },
      conversation: { draft: 'One', exchanges: [] },
    });
  });

  it('keeps the exchanges, settings and draft of another tab, even before it hears of them', async () => {
    const { playground, start, send, store, next } = setUp();
    await send('One', END);
    const other = start();
    other.open('c1');
    const type = (): void => void (other.edit({ draft: 'x', system: 'Be brief' }), other.flush());
    await send('Two', type, END);
    expect(store.list()).toMatchObject([{ draft: 'x', system: 'Be brief', exchanges: [{ prompt: 'One' }, { prompt: 'Two' }] }]);
    next.parts = [END];
    await other.send();
    playground.sync();
    expect(playground.view.get().conversation).toMatchObject({ draft: '', exchanges: ['One', 'Two', 'x'].map((prompt) => ({ prompt })) });
    expect(store.list()[0]?.draft).toBe('');
    other.remove('c1');
    playground.sync();
    expect([playground.view.get().conversation.exchanges, store.list()]).toEqual([[], []]);
  });

  it('keeps a reply that another tab has stored before a deletion is undone', async () => {
    const { playground, start, send, store } = setUp();
    await send('One', END);
    const other = start();
    await send('Two', () => other.remove('c1'), END);
    other.restore();
    playground.sync();
    expect(store.list()).toMatchObject([{ exchanges: [{ prompt: 'One' }, { prompt: 'Two' }] }]);
  });

  it('undoes deletions, the latest first', async () => {
    const { playground, send, store } = setUp();
    await send('One', END);
    playground.open('');
    await send('Two', END);
    const contents = () =>
      store
        .list()
        .map(({ id, exchanges, draft }) => ({ id, exchanges, draft }))
        .toSorted((a, b) => a.id.localeCompare(b.id));
    const before = contents();
    playground.editLast();
    playground.remove('c1');
    expect(contents()).toMatchObject([{ exchanges: [], draft: 'Two' }]);
    playground.restore();
    playground.restore();
    expect(contents()).toEqual(before);
    playground.remove();
    playground.restore();
    expect([contents(), playground.view.get().deletions]).toEqual([before, []]);
  });

  it('stores conversations per identity, drops none for another, and survives damaged storage', async () => {
    const { playground, send, store, storage, items } = setUp();
    await send('One', END);
    const { conversation } = playground.view.get();
    expect(createConversationStore(() => storage, { ...OWNER, name: 'ben' }).list()).toEqual([]);
    for (let n = 0; n < 59; n++) store.save({ ...conversation, id: `n${n}` });
    expect(store.list()).toHaveLength(60);
    expect(store.save({ ...conversation, draft: 'x'.repeat(MAX_STORED_CHARACTERS) })).toBe(false);
    expect(store.list()).toHaveLength(60);
    const large = { ...conversation, draft: 'x'.repeat(0.6 * MAX_STORED_CHARACTERS) };
    expect(['a', 'b'].map((id) => store.save({ ...large, id }))).toEqual([true, false]);
    expect(store.list()).toHaveLength(61);
    for (const damaged of ['{', '7', '[{"id":1}]']) {
      for (const name of items.keys()) items.set(name, damaged);
      expect(store.list()).toEqual([]);
    }
  });
});
