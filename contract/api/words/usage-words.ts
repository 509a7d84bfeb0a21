import type { UsageFigures } from '../usage-totals.ts';

/** How the CLI and the web UI write usage. */

/** Three significant digits below 100, so that a few seconds do not read as 0. */
export function hoursText(hours: number): string {
  if (hours > 0 && hours < 0.0001) return '< 0.0001';
  const decimals = hours === 0 ? 0 : Math.min(4, Math.max(0, 2 - Math.floor(Math.log10(hours))));
  return hours.toLocaleString('en-US', { minimumFractionDigits: decimals, maximumFractionDigits: decimals });
}

export function moneyText(amount: number, currency: string): string {
  return amount.toLocaleString('en-US', { style: 'currency', currency });
}

export function tokensOf({ promptTokens, completionTokens }: Pick<UsageFigures, 'promptTokens' | 'completionTokens'>): number {
  return promptTokens + completionTokens;
}

/** `2026-12-01`, in UTC. */
export function dateOf(time: number): string {
  return new Date(time).toISOString().slice(0, 10);
}
