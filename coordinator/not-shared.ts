import type { NodeRow } from '#runtime/cluster/cluster-store.ts';
import { isLoopback } from '#runtime/listen-url.ts';

/** The settings of a coordinator that matter to other coordinators. */
export interface CoordinatorSettings {
  readonly redisUrl?: string | undefined;
  /** Where others reach it. */
  readonly address: string;
  /** Name of its machine. */
  readonly host: string;
}

/** Warnings about what several coordinators need besides their common database, and these ones lack. */
export function notShared(
  { redisUrl, address, host }: CoordinatorSettings,
  others: readonly Pick<NodeRow, 'address' | 'host'>[],
): string[] {
  if (others.length === 0) return [];
  const onOtherMachines = others.filter((other) => other.host !== host);
  const unreachable = onOtherMachines.length === 0 ? [] : [address, ...onOtherMachines.map((other) => other.address)].filter(isLoopback);
  return [
    ...(unreachable.length === 0
      ? []
      : [
          `other machines cannot reach ${unreachable.join(' and ')}: start each coordinator with --listen 0.0.0.0, or give its ` +
            'address with --advertise',
        ]),
    ...(redisUrl === undefined ? ['each coordinator detects unresponsive devices separately: give all of them one Redis (REDIS_URL)'] : []),
  ];
}
