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
/** Batched tokens would be computed in a different batch after a move. */
const REQUEST = { model: MODEL, max_tokens: 1_000, seed: 11, temperature: 0.9, deterministic: true, stream: true } as const;
const MESSAGES = [{ role: 'user' as const, content: 'Tell me about a lighthouse.' }];

/** The machine that currently serves the client. */
interface Struck {
  readonly agent: AgentProcess;
  /** The process of the model. */
  readonly host: number;
}

describe('a stream whose model host is hit', () => {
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

  /** Reads a completion to its end, and injects the fault into its host after the first part. */
  async function listen(strike: (struck: Struck) => void): Promise<{ text: string; struck: Struck; error: unknown }> {
    const { data, response } = await openai.chat.completions.create({ ...REQUEST, messages: MESSAGES }).withResponse();
    const agent = grid.agents.find(({ device }) => device === response.headers.get('x-corpgrid-device'));
    if (agent === undefined) throw new Error('no device serves the model');
    const host = childrenOf(agent.pid)[0] ?? expect.unreachable('the agent has no inference host');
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

  /** Retries until the fault falls midway: this process may stall for so long that the whole completion was already sent. */
  async function strikeAndListen(strike: (struck: Struck) => void): Promise<Struck> {
    const before = moves();
    const { text, struck, error } = await listen(strike);
    expect(error).toBeNull();
    expect(text === undisturbed, 'the same answer').toBe(true);
    return moves() > before ? struck : strikeAndListen(strike);
  }

  /** The machine's memory has been released, and is used for the model again. */
  async function expectRecovery({ agent, host }: Struck): Promise<void> {
    await waitUntil('the model is ready there again, in another process', async () => {
      if (isAlive(host) || childrenOf(agent.pid).length !== 1) return false;
      const [model] = (await grid.client.get('/api/models')) as ModelReport[];
      return model?.replicas.find(({ device }) => device === agent.device)?.state === 'ready';
    });
  }

  it('by a lack of memory resumes elsewhere, and the host restarts', async () => {
    const large = [{ role: 'user' as const, content: 'x'.repeat(1_000_000) }];
    const others: Promise<unknown>[] = [];
    const struck = await strikeAndListen(({ host }) => {
      // Limits its address space to the current size and sends a large request. The model is not ready anywhere else yet.
      execFileSync('prlimit', ['--pid', String(host), '--as=1048576']);
      others.push(openai.chat.completions.create({ model: MODEL, messages: large }).catch((error: unknown) => error));
    });
    // A file that no machine can read is refused once a machine has the memory to detect that.
    expect(await Promise.all(others)).toMatchObject(others.map(() => ({ status: 400, code: 'context_length_exceeded' })));
    await expectRecovery(struck);
  });

  it('by SIGKILL resumes elsewhere, and the host restarts', async () => {
    await expectRecovery(await strikeAndListen(({ host }) => process.kill(host, 'SIGKILL')));
  });

  it('by SIGSTOP resumes elsewhere, and the host restarts', async () => {
    await expectRecovery(await strikeAndListen(({ host }) => process.kill(host, 'SIGSTOP')));
  });

  it('by a corrupted model file resumes elsewhere, or fails without another replica, and the grid survives', async () => {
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
