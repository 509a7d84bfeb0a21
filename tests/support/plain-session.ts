import type { PreparedSession } from '#agent/drivers/driver.ts';

const NO_FILES: PreparedSession['workspace'] = {
  home: undefined,
  restoredHome: { bytes: 0, files: 0 },
  deleted: [],
  start: () => ({ fingerprint: async () => '', save: async () => null }),
  saveLast: async () => {},
};

/** A session for the process driver that gets no input and saves nothing. */
export function plainSession(changes: Partial<PreparedSession> = {}): PreparedSession {
  return { idleSeconds: 3_600, inputs: () => 0, isConnected: () => true, workspace: NO_FILES, ...changes };
}

/** Shell text that holds this much memory until it is killed. */
export const holdMemory = (mib: number): string => `perl -e 'vec($x, (${mib} << 20) - 1, 8) = 1; sleep 100'`;
