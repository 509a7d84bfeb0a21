/** False where `npm test` has found no user namespaces. Commands are then tested in the grade `own`. */
export const hasFullSandbox = process.env['TEST_SANDBOX_GRADE'] !== 'own';

/** For `findSandbox`. */
export const TEST_MACHINE = hasFullSandbox ? {} : ({ own: 'always' } as const);
