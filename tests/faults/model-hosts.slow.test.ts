import { execFileSync } from 'node:child_process';
import { mkdirSync, truncateSync } from 'node:fs';
import path from 'node:path';

import OpenAI, { APIError } from 'openai';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import type { ModelReport } from '#contract/inference/models.ts';
import { newKey } from '#tests/integration/gateway/visitors.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type AgentProcess, type Grid, startGrid } from '#tests/support/grid.ts';
import { childrenOf, isAlive } from '#tests/support/process-list.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { endWithoutLeak, untilPresent } from './grid-under-test.ts';

const MODEL = 'tiny';
const CONTEXT = 8_192;
/** What was computed in a batch would be so in another one after a move. */
const REQUEST = { model: MODEL, max_tokens: 1_000, seed: 11, temperature: 0.9, deterministic: true, stream: true } as const;
const MESSAGES = [{ role: 'user' as const, content: 'Tell me about a lighthouse.' }];

/** Whose model a client is just hearing. */
interface Struck {
  readonly agent: AgentProcess;
  /** The process of the model. */
  readonly host: number;
}

describe('a stream whose model host is struck on its machine', () => {
  let grid: Grid;
  let openai: OpenAI;
  let undisturbed: string;

  beforeAll(async () => {
    grid = await startGrid({ logLevel: 'info' });
    for (const name of ['a', 'b']) {
      mkdirSync(path.dirname(fileOf(name)));
      writeTinyLlama(fileOf(name), { contextLength: CONTEXT });
      await grid.startAgent(name, { slots: 0, models: [fileOf(name)], contextSize: CONTEXT, sequences: 2 });
    }
    await untilPresent(grid, grid.agents.map(({ device }) => device)); // prettier-ignore
    const { key } = await newKey(grid, 'readers');
    openai = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: key, maxRetries: 0 });
    // A stream that waits long for the load sends its headers without the device.
    await openai.completions.create({ model: MODEL, prompt: 'a', max_tokens: 1 });
    undisturbed = (await listen(() => {})).text;
  });
  afterAll(() => endWithoutLeak(grid));

  /** Each machine has a file of its own. */
  function fileOf(name: string): string {
    return path.join(grid.folder, `${name}-models`, `${MODEL}.gguf`);
  }

  /** Reads an answer to its end; once some of it is there, what serves it is struck. */
  async function listen(strike: (struck: Struck) => void): Promise<{ text: string; struck: Struck; error: unknown }> {
    const { data, response } = await openai.chat.completions.create({ ...REQUEST, messages: MESSAGES }).withResponse();
    const agent = grid.agents.find(({ device }) => device === response.headers.get('x-corpgrid-device'));
    if (agent === undefined) throw new Error('nobody serves it');
    const [host = 0] = childrenOf(agent.pid);
    const struck = { agent, host };
    let text = '';
    let chunks = 0;
    try {
      for await (const { choices } of data) {
        text += choices[0]?.delta.content ?? '';
        if (++chunks === 3) strike(struck);
      }
      return { text, struck, error: null };
    } catch (error) {
      return { text, struck, error };
    }
  }

  const moves = (): number => grid.coordinator.output().split('generation moves').length;

  /** Strikes until it was in the middle: this process may have had no turn for so long that all of the answer was on its way. */
  async function strikeAndListen(strike: (struck: Struck) => void): Promise<Struck> {
    const before = moves();
    const { text, struck, error } = await listen(strike);
    expect(error).toBeNull();
    expect(text === undisturbed, 'the same answer').toBe(true);
    return moves() > before ? struck : strikeAndListen(strike);
  }

  /** The machine has its memory back, and uses it for the model again. */
  async function expectRecovery({ agent, host }: Struck): Promise<void> {
    await waitUntil('the model is ready there again, in another process', async () => {
      if (isAlive(host) || childrenOf(agent.pid).length !== 1) return false;
      const [model] = (await grid.client.get('/api/models')) as ModelReport[];
      return model?.replicas.find(({ device }) => device === agent.device)?.state === 'ready';
    });
  }

  it('by a lack of memory goes on elsewhere, and the host comes back', async () => {
    const large = [{ role: 'user' as const, content: 'x'.repeat(1_000_000) }];
    const others: Promise<unknown>[] = [];
    const struck = await strikeAndListen(({ host }) => {
      // Not one byte of address space more than it has, and somebody who wants much. The model is ready nowhere else yet.
      execFileSync('prlimit', ['--pid', String(host), '--as=1048576']);
      others.push(openai.chat.completions.create({ model: MODEL, messages: large }).catch((error: unknown) => error));
    });
    // What no machine can read is refused once one has the memory to find that out.
    expect(await Promise.all(others)).toMatchObject(others.map(() => ({ status: 400, code: 'context_length_exceeded' })));
    await expectRecovery(struck);
  });

  it('by SIGKILL goes on elsewhere, and the host comes back', async () => {
    await expectRecovery(await strikeAndListen(({ host }) => process.kill(host, 'SIGKILL')));
  });

  it('by SIGSTOP goes on elsewhere, and the host comes back', async () => {
    await expectRecovery(await strikeAndListen(({ host }) => process.kill(host, 'SIGSTOP')));
  });

  it('by a model file that breaks under it goes on elsewhere; where there is nobody else it ends with an error, and the grid lives', async () => {
    const breaks = ({ agent }: Struck): void => truncateSync(fileOf(agent.name), 1_000);
    const { agent, host } = await strikeAndListen(breaks);
    await waitUntil('the host is gone', () => !isAlive(host));
    const last = await listen(breaks);
    expect(last.struck.agent).not.toBe(agent);
    expect(last.error).toBeInstanceOf(APIError);
    expect(last.error).toMatchObject({ code: expect.stringMatching(/^(model_failed|unreachable)$/) });
    expect(undisturbed.startsWith(last.text)).toBe(true);
    await waitUntil('no model takes memory', () => grid.agents.every(({ pid }) => childrenOf(pid).length === 0));
    await untilPresent(grid, grid.agents.map(({ device }) => device)); // prettier-ignore
    expect([grid.coordinator, ...grid.agents].every(({ pid }) => isAlive(pid))).toBe(true);
  });
});
