import { setTimeout as sleep } from 'node:timers/promises';

import { stream } from '../failover-stream/failover-stream-answer.ts';
import { MODEL, type SoakCluster } from './cluster.ts';
import { withRetries } from './with-retries.ts';

const TOKENS = 48;
const REQUEST = {
  model: MODEL,
  messages: [{ role: 'user', content: 'tell me of the grid' }],
  max_tokens: TOKENS,
  temperature: 0,
  deterministic: true,
};
/** A killed coordinator loses the usage of at most this last period (docs/operate/usage.md). */
const UNSAVED_MS = 400;
/** A resumable stream has a usage entry of its own, under the id of its receipt. Other completions share entries. */
const RESUMABLE = { 'x-corpgrid-keep': '1' };
const PAUSE_MS = 100;

export interface CompletionCounts {
  readonly completions: number;
  /** Tries that ended with an error during a fault; the client repeated them. */
  readonly completionRetries: number;
  readonly completionsLost: number;
  readonly completionsWrong: number;
  readonly usageMissing: number;
  readonly usageCountedTwice: number;
}

export interface CompletionLoad {
  /** Streams one deterministic completion, and compares it with the one from before the first fault. */
  next(): Promise<void>;
  /** Call this after the last completion. */
  counts(): Promise<CompletionCounts>;
}

export async function completionLoad(
  { grid, urls, query, coordinatorKills }: SoakCluster,
  note: (text: string) => void,
): Promise<CompletionLoad> {
  const { key, id } = (await grid.client.post('/api/keys', { name: 'soak', tenant: 'soak' })) as { key: string; id: string };
  /** The tries that the client received completely. */
  const finished: { readonly receipt: string; readonly at: number }[] = [];
  let tries = 0;
  let completionsLost = 0;
  let completionsWrong = 0;

  const complete = (): Promise<string> =>
    withRetries('a completion', async () => {
      const { content, error, done, receipt } = await stream({ url: urls[tries++ % 2] ?? '', key, headers: RESUMABLE }, REQUEST);
      if (error !== null || !done) throw new Error(error ?? 'the stream was interrupted');
      finished.push({ receipt, at: performance.now() });
      return content;
    });
  const expected = await complete();

  return {
    async next() {
      await complete().then(
        (content) => void (content === expected || (completionsWrong += 1)),
        (error: unknown) => ((completionsLost += 1), note(String(error))),
      );
      await sleep(PAUSE_MS);
    },
    async counts() {
      // This route flushes the usage that a coordinator has not stored yet.
      for (const url of urls) await withRetries('the usage report', () => readUsage(url, key));
      const rows = await query<{ id: string; requests: number; tokens: number }>(
        `select id, requests, completion_tokens as tokens from usage where api_key = '${id}'`,
      );
      const whole = new Set(rows.filter(({ tokens }) => tokens === TOKENS).map((row) => row.id));
      const isUnsaved = (at: number): boolean => coordinatorKills.some((kill) => Math.abs(kill - at) <= UNSAVED_MS);
      const stored = rows.reduce((sum, { requests }) => sum + requests, 0);
      return {
        completions: finished.length,
        completionRetries: tries - finished.length,
        completionsLost,
        completionsWrong,
        usageMissing: finished.filter(({ receipt, at }) => !whole.has(receipt) && !isUnsaved(at)).length,
        usageCountedTwice: Math.max(0, stored - tries) + rows.filter(({ requests, tokens }) => requests > 1 || tokens > TOKENS).length,
      };
    },
  };
}

async function readUsage(url: string, key: string): Promise<void> {
  const response = await fetch(`${url}/api/usage`, { headers: { authorization: `Bearer ${key}` } });
  const text = await response.text();
  if (!response.ok) throw new Error(text);
}
