/** The sandbox of commands that `npm test` has found. A direct run of Vitest assumes the usual one. */
const found = process.env['TEST_SANDBOX_GRADE'] ?? (process.platform === 'linux' ? 'full' : 'other');

/** Whether commands run in bubblewrap. The sandboxes of macOS and Windows have no /proc, overlays, `exec` or watching. */
export const hasFullSandbox = found === 'full';

/** True on a Linux without user namespaces. */
export const isOwnGrade = found === 'own';

/** For `findSandbox`. */
export const TEST_MACHINE = isOwnGrade ? ({ own: 'always' } as const) : {};
