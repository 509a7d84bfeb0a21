import type { Command } from 'commander';

import { print, printJson, printTable } from '#bin/terminal/print.ts';
import type { Prices } from '#contract/api/usage-totals.ts';
import { GridError } from '#runtime/errors.ts';

import { withGrid } from '../jobs/job-commands.ts';
import { clientOf, type GridOptions } from '../settings.ts';

/** The field, the flag and the unit of each price. */
const PRICES = [
  ['coreHour', '--core-hour', 'a core-hour'],
  ['gpuHour', '--gpu-hour', 'a GPU-hour'],
  ['millionPromptTokens', '--million-prompt-tokens', 'a million prompt tokens'],
  ['millionCompletionTokens', '--million-completion-tokens', 'a million completion tokens'],
] as const;

export function pricesCommand(program: Command): void {
  const prices = program.command('prices').description('show or set the prices from which `usage --jobs` computes what the work was worth');
  withGrid(prices.command('show', { isDefault: true }).description('show the prices')).action(async (options: GridOptions) =>
    show(await clientOf(options).prices(), options),
  );

  const set = withGrid(
    prices.command('set').description('set prices, also for past usage; omitted ones are unchanged (needs an admin key)'),
  );
  set.option('--currency <code>', 'the currency, such as EUR (default at first: USD)');
  for (const [, flag, unit] of PRICES) set.option(`${flag} <price>`, `the price of ${unit}`);
  set.action(async (options: GridOptions & Partial<Record<keyof Prices, string>>) => {
    const given = PRICES.flatMap(([field, flag]) =>
      options[field] === undefined ? [] : [[field, parsePrice(options[field], flag)] as const],
    );
    if (given.length === 0 && options.currency === undefined)
      throw new GridError('BAD_CONFIGURATION', 'no price was given', { fix: 'give one, such as --core-hour 0.04' });
    const client = clientOf(options);
    const { prices: before } = await client.prices();
    const currency = options.currency?.toUpperCase() ?? before?.currency ?? 'USD';
    show(await client.setPrices({ ...before, ...Object.fromEntries(given), currency }), options);
  });

  withGrid(prices.command('delete').description('remove the prices (needs an admin key)')).action(async (options: GridOptions) =>
    show(await clientOf(options).deletePrices(), options),
  );
}

function show({ prices }: { readonly prices: Prices | null }, { json }: GridOptions): void {
  if (json) return printJson({ prices });
  if (prices === null) return print('no prices are set; an admin sets them with `corpgrid prices set --core-hour 0.04`');
  printTable(
    ['UNIT', prices.currency],
    PRICES.map(([field, , unit]) => [unit, prices[field]]),
  );
}

function parsePrice(text: string, flag: string): number {
  if (/^\d{1,9}(\.\d+)?$/.test(text)) return Number(text);
  throw new GridError('BAD_CONFIGURATION', `${JSON.stringify(text)} is not a price`, { path: flag, fix: 'give a number such as 0.04' });
}
