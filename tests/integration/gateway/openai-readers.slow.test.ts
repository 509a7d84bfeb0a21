import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import type { Examination } from '#runtime/actor/inspect.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';
import { type Asked, startScriptedAgent, type ScriptedAgent } from '#tests/support/scripted-agent.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { newKey, newToken } from './visitors.ts';

/** Its name appears in each event. */
const MODEL = `scripted-${'x'.repeat(100)}`;
/** As events they exceed the buffers between the two ends plus the coordinator's buffer for one client. */
const LONG = 100_000;
const AT_ONCE = 2_000;

describe('clients of a model that serves one request at a time', () => {
  let grid: Grid;
  let agent: ScriptedAgent;
  let key: string;
  let script: (asked: Asked) => void;

  beforeAll(async () => {
    grid = await startGrid();
    const token = await newToken(grid);
    const options = { model: MODEL, sequences: 1, contextSize: 1_000_000, script: (asked: Asked) => script(asked) };
    agent = await startScriptedAgent({ url: grid.url, token, name: 'script', ...options });
    await untilPresent(grid, [agent.device]);
    ({ key } = await newKey(grid, 'readers'));
  });
  afterAll(async () => {
    await agent.close();
    await endWithoutLeak(grid);
  });

  function ask(stream: boolean, signal?: AbortSignal): Promise<Response> {
    return fetch(`${grid.url}/v1/chat/completions`, {
      method: 'POST',
      headers: { authorization: `Bearer ${key}`, 'content-type': 'application/json' },
      body: JSON.stringify({ model: MODEL, messages: [{ role: 'user', content: 'hi' }], stream }),
      ...(signal === undefined ? {} : { signal }),
    });
  }

  /** A script has no engine to slow it down. If it overflows the generation's mailbox, the coordinator starts another attempt. */
  async function handledBy({ message }: Asked): Promise<number> {
    const { report } = (await grid.client.get(`/api/actors/examine?path=/generation-${message.generation}`)) as Examination;
    return report.handled;
  }

  function contentOf(events: string): string {
    const datas = events.split('\n\n').flatMap((event) => (event.startsWith('data: {') ? [event.slice('data: '.length)] : []));
    const chunks = datas.map((data) => JSON.parse(data) as { choices: { delta: { content?: string } }[] });
    return chunks.map(({ choices }) => choices[0]?.delta.content ?? '').join('');
  }

  it('that read a hundred times more slowly than it writes block no other client, and get everything', async () => {
    const write = async (asked: Asked): Promise<void> => {
      const tokens = asked.nth === 1 ? LONG : 1;
      for (let n = 0; n < tokens; n++) {
        asked.tokens(['word ']);
        if (n > 0 && n % AT_ONCE === 0) await waitUntil('the generation has caught up', async () => (await handledBy(asked)) >= n);
      }
      asked.end();
    };
    script = (asked) => void write(asked);
    const slow = await ask(true);
    expect(slow.status).toBe(200);
    // It has read only the headers, and the next completion still arrives.
    const other = await ask(false);
    expect(await other.json()).toMatchObject({ choices: [{ message: { content: 'word ' } }] });
    const events = await slow.text();
    expect(agent.asked, 'no attempt was repeated').toHaveLength(2);
    expect(contentOf(events).length).toBe('word '.length * LONG);
    expect(events).toContain('[DONE]');
  });

  it.each([true, false])('that disconnect free the slot for the next one: streamed %s', async (stream) => {
    script = (asked) => {
      asked.tokens(['word ']);
      if (asked.nth > before + 1) asked.end();
    };
    const before = agent.asked.length;
    const leave = new AbortController();
    const left = ask(stream, leave.signal).then((response) => response.text());
    await waitUntil('the first one is served', () => agent.asked.length === before + 1);
    const next = ask(false);
    leave.abort();
    await expect(left).rejects.toThrow('abort');
    expect((await next).status).toBe(200);
    expect(agent.asked[before]?.cancelled).toBe(true);
  });
});
