import type { Reporter, TestModule } from 'vitest/node';

/** Prints a file's errors when it ends. Vitest prints them only after all files, which is hours later, or never if the run is cancelled. */
export default class EarlyErrors implements Reporter {
  onTestModuleEnd(file: TestModule): void {
    const ofHooks = [file, ...file.children.allSuites()].flatMap((suite) => suite.errors());
    const ofTests = [...file.children.allTests('failed')].flatMap((test) => test.result().errors ?? []);
    for (const { stack, message, diff = '' } of [...ofHooks, ...ofTests])
      process.stdout.write(`Error in ${file.relativeModuleId}:\n${stack ?? message}\n${String(diff)}\n\n`);
  }
}
