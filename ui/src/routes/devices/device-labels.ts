import type { DeviceSummary } from '#contract/api/live.ts';
import { FULL_SANDBOX_HINT, ownSandboxText } from '#contract/pools/own-sandbox.ts';

import { DASH } from '../../parts/format.ts';

/** Each function returns a dash for a device that has not reported the value. */

const SANDBOX_LABELS: Readonly<Record<NonNullable<DeviceSummary['sandbox']>, string>> = {
  weak: 'weak: only WebAssembly isolates jobs',
  limited: 'limited: the operating system sandboxes jobs',
  strong: 'strong',
};

const OS_LABELS: Readonly<Record<string, string>> = { linux: 'Linux', darwin: 'macOS', win32: 'Windows' };

const KIND_LABELS: Readonly<Record<NonNullable<DeviceSummary['kinds']>[number], string>> = {
  wasm: 'WebAssembly',
  process: 'native programs',
  kernel: 'GPU kernels',
  inference: 'models',
};

/** Such as `macOS arm64`. */
export function systemLabel({ os, arch }: Pick<DeviceSummary, 'os' | 'arch'>): string {
  return os === null ? DASH : `${OS_LABELS[os] ?? os} ${arch ?? ''}`.trim();
}

/** The kinds of work that the device accepts. */
export function kindsLabel({ kinds }: Pick<DeviceSummary, 'kinds'>): string {
  return kinds?.map((kind) => KIND_LABELS[kind]).join(', ') || DASH;
}

export function sandboxLabel({ sandbox, ownSandbox }: Pick<DeviceSummary, 'sandbox' | 'ownSandbox'>): string {
  if (ownSandbox !== undefined) return `${ownSandboxText(ownSandbox)}; ${FULL_SANDBOX_HINT.replaceAll('`', '')}`;
  return sandbox === undefined ? DASH : SANDBOX_LABELS[sandbox];
}

/** A whole number with its unit, such as `41 °C`. */
export function withUnit(value: number | null | undefined, unit: string): string {
  return value === null || value === undefined ? DASH : `${Math.round(value).toLocaleString('en')} ${unit}`;
}

/** Higher loads are not shown exactly, because the cluster map encodes a load in one byte. */
const MAX_LOAD_PERCENT = 250;

/** The load of all programs in percent of the device's cores. Above 100, processes wait for a core. */
export function loadText(percent: number | null): string {
  return percent !== null && Math.round(percent) > MAX_LOAD_PERCENT ? `> ${MAX_LOAD_PERCENT} %` : withUnit(percent, '%');
}

/** A principal is `owner:NAME`, or else the token with which the device joined. */
export function ownerLabel(principal: string): string {
  return principal.startsWith('owner:') ? principal.slice('owner:'.length) : 'not named';
}
