import OpenAI from 'openai';
import { expect } from 'vitest';

import type { ServerReport } from '#contract/inference/model-server.ts';
import type { Grid } from '#tests/support/grid.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

export type ServedModel = ReturnType<typeof servedModel>;

/** What an admin and a client do with one model server. */
export function servedModel(grid: Grid, model: string, apiKey = grid.adminKey, url = grid.url) {
  const openai = new OpenAI({ baseURL: `${url}/v1`, apiKey, maxRetries: 0 });
  const request = (content: string, max_tokens: number) => ({
    model,
    messages: [{ role: 'user' as const, content }],
    max_tokens,
    temperature: 0,
  });
  const report = async () => (await grid.client.model(model)).server;
  /** Its jobs, newest first. */
  const jobs = () => grid.client.jobs(100, undefined, { name: model });
  async function corpgrid(args: string[], cwd?: string): Promise<string> {
    const { code, stdout, stderr } = await runCorpgrid(args, { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey }, cwd);
    expect(code, stderr).toBe(0);
    return stdout;
  }
  /** Queued requests add a job that waits for a second machine, and is cancelled when they have been answered. */
  async function job(): Promise<string> {
    const { jobs: open = [] } = (await report()) ?? {};
    return (open.find(({ state }) => state !== 'waiting') ?? open[0])?.id ?? '';
  }
  return {
    report,
    jobs,
    job,
    serve: (cwd: string, ...args: string[]) => corpgrid(['models', 'serve', model, '--port', '8000', '--no-workdir', ...args], cwd),
    exec: async (script: string) => corpgrid(['exec', await job(), '--', 'sh', '-c', script]),
    ask: async (content: string, tokens = 8) =>
      (await openai.chat.completions.create(request(content, tokens))).choices[0]?.message.content,
    /** Runs a job whose shards each send this prompt, and print the reply. */
    askFromJob(content: string, ...options: string[]) {
      const curl = 'curl -sS --fail-with-body "$OPENAI_BASE_URL/chat/completions" -H "content-type: application/json" -d "$0"';
      const args = ['run', '--no-workdir', '--grid-models', ...options, '--', 'sh', '-c', curl, JSON.stringify(request(content, 8))];
      return runCorpgrid(args, { CORPGRID_URL: url, CORPGRID_KEY: apiKey });
    },
    /** Resolves at the first text, with a function that reads the rest. */
    async begin(content: string): Promise<() => Promise<unknown>> {
      const chunks = (await openai.chat.completions.create({ ...request(content, 1_500), stream: true }))[Symbol.asyncIterator]();
      for (let next = await chunks.next(); !next.done && !next.value.choices[0]?.delta.content;) next = await chunks.next();
      return () => Array.fromAsync({ [Symbol.asyncIterator]: () => chunks });
    },
    until: (state: ServerReport['state']) => waitUntil(`${model} is ${state}`, async () => (await report())?.state === state, 600_000, 200),
    untilNoJob: () =>
      waitUntil(
        `${model} has no job`,
        async () => (await jobs()).every(({ state }) => ['failed', 'cancelled'].includes(state)),
        60_000,
        200,
      ),
  };
}
