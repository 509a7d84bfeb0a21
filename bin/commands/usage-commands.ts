import type { Command } from 'commander';

import { say, sayJson, sayTable } from '#bin/terminal/print.ts';
import { type UsageReport, userOf } from '#contract/api/usage.ts';
import { GridError } from '#runtime/errors.ts';
import { findKey } from '#sdk/client/find-one.ts';
import type { KeyLimits } from '#store/rows.ts';

import { withGrid } from './job-commands.ts';
import { clientOf, parseWhole, type GridOptions } from './settings.ts';

type LimitOptions = GridOptions & { readonly requests?: string; readonly tokens?: string; readonly monthly?: string };
type UsageOptions = GridOptions & { readonly tenant?: string; readonly of?: string; readonly from?: string; readonly to?: string };

const MOST_A_MINUTE = 0x7fff_ffff;

/** `keys limit`: how much of the models a key may use. */
export function limitCommand(keys: Command): void {
  withGrid(
    keys.command('limit').argument('<id>', 'or its name').description('how much of the models a key may use; what is not named stays'),
  )
    .option('--requests <n>', 'requests a minute, or none')
    .option('--tokens <n>', 'tokens a minute, prompts and answers together, or none')
    .option('--monthly <n>', 'tokens in a calendar month (UTC), or none')
    .action(async (given: string, options: LimitOptions) => {
      const client = clientOf(options);
      const id = await findKey(client, given);
      const at = `/api/keys/${encodeURIComponent(id)}/limits`;
      const before = (await client.get(at)) as KeyLimits;
      const limits: KeyLimits = {
        requestsPerMinute: limitOf(options.requests, '--requests', MOST_A_MINUTE, before.requestsPerMinute),
        tokensPerMinute: limitOf(options.tokens, '--tokens', MOST_A_MINUTE, before.tokensPerMinute),
        monthlyTokens: limitOf(options.monthly, '--monthly', Number.MAX_SAFE_INTEGER, before.monthlyTokens),
      };
      const isChange = [options.requests, options.tokens, options.monthly].some((given) => given !== undefined);
      const now = isChange ? ((await client.put(at, limits)) as KeyLimits) : before;
      if (options.json) return sayJson(now);
      sayTable(
        ['KEY', 'REQUESTS A MINUTE', 'TOKENS A MINUTE', 'TOKENS A MONTH'],
        [[id, now.requestsPerMinute ?? 'none', now.tokensPerMinute ?? 'none', now.monthlyTokens ?? 'none']],
      );
      if (isChange) say('the new limits hold within a few seconds');
    });
}

export function usageCommand(program: Command): void {
  withGrid(program.command('usage').description('what models were used for, by tenant, key and model; this month unless said otherwise'))
    .option('--tenant <name>', 'of one tenant')
    .option('--of <key>', 'of one key, by its name or id')
    .option('--from <date>', 'from this day on (UTC), such as 2026-12-01')
    .option('--to <date>', 'to before this day')
    .action(async (options: UsageOptions) => {
      const { tenant, of, from, to } = options;
      const query = new URLSearchParams({ from: String(from === undefined ? monthBegan(new Date()) : parseDay(from, '--from')) });
      if (to !== undefined) query.set('to', String(parseDay(to, '--to')));
      if (tenant !== undefined) query.set('tenant', tenant);
      const all = (await clientOf(options).get(`/api/usage?${query.toString()}`)) as UsageReport[];
      // Only administrators may look a name up among the keys, and one that was revoked still has what it used.
      const sums = all.filter(({ apiKey, keyName }) => of === undefined || apiKey === of || keyName === of);
      if (options.json) return sayJson(sums);
      if (sums.length === 0) return say(`no model was used in that time${of === undefined ? '' : ` by a key ${JSON.stringify(of)}`}`);
      sayTable(
        ['TENANT', 'KEY', 'MODEL', 'REQUESTS', 'PROMPT TOKENS', 'ANSWER TOKENS'],
        sums.map((sum) => [sum.tenant, userOf(sum), sum.model, sum.requests, sum.promptTokens, sum.completionTokens]),
      );
    });
}

function limitOf(text: string | undefined, option: string, most: number, before: number | null): number | null {
  if (text === undefined) return before;
  return text === 'none' ? null : parseWhole(text, option, 1, most);
}

function monthBegan(now: Date): number {
  return Date.UTC(now.getUTCFullYear(), now.getUTCMonth(), 1);
}

/** Milliseconds since 1970 at the day's begin. */
function parseDay(text: string, option: string): number {
  const time = /^\d{4}-\d{2}-\d{2}$/.test(text) ? Date.parse(text) : Number.NaN;
  // The 31st of February would be a day in March.
  if (Number.isNaN(time) || !new Date(time).toISOString().startsWith(text))
    throw new GridError('BAD_CONFIGURATION', `${JSON.stringify(text)} is no day`, { path: option, fix: 'give it like 2026-12-01' });
  return time;
}
