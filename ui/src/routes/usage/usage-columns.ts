import { hoursText, moneyText, tokensOf } from '#contract/api/words/usage-words.ts';
import type { UsageFigures } from '#contract/api/usage-totals.ts';

import type { CsvColumns } from '../../parts/csv.ts';
import { count } from '../../parts/format.ts';

export interface FigureColumn {
  readonly title: string;
  readonly value: (row: UsageFigures) => number;
  readonly format: (value: number) => string;
  /** Phones show only two columns: the monetary worth, if prices are set, and then the columns with this flag. */
  readonly main?: true;
}

const COLUMNS: readonly FigureColumn[] = [
  { title: 'Core-hours', value: (row) => row.coreHours, format: hoursText, main: true },
  { title: 'GPU-hours', value: (row) => row.gpuHours, format: hoursText },
  { title: 'Shards', value: (row) => row.shards, format: count },
  { title: 'Tokens', value: tokensOf, format: count, main: true },
  { title: 'Lost core-hours', value: (row) => row.lostCoreHours, format: hoursText },
  { title: 'Lost GPU-hours', value: (row) => row.lostGpuHours, format: hoursText },
];

/** The columns in which some row has a value, and the worth if there is a currency. */
export function columnsOf(rows: readonly UsageFigures[], currency?: string): (FigureColumn & { readonly onPhones: boolean })[] {
  const used = COLUMNS.filter(({ value }) => rows.some((row) => value(row) > 0));
  const worth: FigureColumn[] =
    currency === undefined ? [] : [{ title: 'Worth', value: (row) => row.worth ?? 0, format: (value) => moneyText(value, currency) }];
  const onPhones = new Set([...worth, ...used.filter(({ main }) => main)].slice(0, 2));
  return [...used, ...worth].map((column) => ({ ...column, onPhones: onPhones.has(column) }));
}

/** Six decimals are less than a second, and keep small values out of exponent notation. */
const rounded = (value: number): number => Number(value.toFixed(6));

export const FIGURE_CSV: CsvColumns<UsageFigures> = {
  shards: (row) => row.shards,
  core_hours: (row) => rounded(row.coreHours),
  gpu_hours: (row) => rounded(row.gpuHours),
  lost_core_hours: (row) => rounded(row.lostCoreHours),
  lost_gpu_hours: (row) => rounded(row.lostGpuHours),
  requests: (row) => row.requests,
  prompt_tokens: (row) => row.promptTokens,
  completion_tokens: (row) => row.completionTokens,
  worth: (row) => row.worth && rounded(row.worth),
};
