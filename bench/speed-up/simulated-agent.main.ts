import { registerHooks } from 'node:module';

/** The CLI from its sources, with simulated-driver.ts in place of the driver that runs commands. */
registerHooks({
  resolve: (specifier, context, next) =>
    next(specifier.endsWith('/process-driver.ts') ? new URL('simulated-driver.ts', import.meta.url).href : specifier, context),
});
await (await import('#bin/main.ts')).runProgram();
