import { randomUUID } from 'node:crypto';

import type { Reporter, SerializedError, TestCase, TestModule, Vitest } from 'vitest/node';

import { watchSources } from './checkouts.ts';
import { isSlow } from './durations.ts';
import { readRun, store, UNHANDLED } from './stored-run.ts';

/** Stores each file's result when the file ends or a test fails, in the run that TEST_RUN_FILE names. */
export default class ResultReporter implements Reporter {
  readonly #run = readRun(process.env['TEST_RUN_FILE'] ?? '');
  readonly #tryId = randomUUID().slice(0, 8);
  readonly #stored = new Set<unknown>();
  readonly #isEdited = this.#run.sources === '' ? undefined : watchSources(this.#run.sources);
  #unhandled = (): unknown[] => [];
  #isInterrupted = false;

  onInit(vitest: Vitest): void {
    this.#unhandled = () => vitest.state.getUnhandledErrors();
    // After `--bail`, the remaining tests look skipped.
    vitest.onCancel(() => void (this.#isInterrupted = true));
    // Ctrl-C also ends the processes of the running tests, whose failures then say nothing about the product.
    for (const signal of ['SIGINT', 'SIGTERM'] as const) process.prependOnceListener(signal, () => (this.#isInterrupted = true));
  }

  onTestCaseResult(test: TestCase): void {
    const { state, errors = [] } = test.result();
    if (state === 'failed' && !this.#isInterrupted) this.#store(test.module, errors);
  }

  onTestModuleEnd(module: TestModule): void {
    if (this.#isInterrupted) return;
    const unhandled = (this.#unhandled() as SerializedError[]).filter((error) => error['VITEST_TEST_PATH'] === module.moduleId);
    for (const error of unhandled) this.#stored.add(error);
    this.#store(module, [...[module, ...module.children.allSuites()].flatMap((suite) => suite.errors()), ...unhandled]);
  }

  onTestRunEnd(_modules: unknown, errors: readonly SerializedError[]): void {
    if (this.#isInterrupted || errors.every((error) => this.#stored.has(error))) return;
    store(this.#run.file, { file: UNHANDLED, passed: 0, failed: 1, skipped: 0, seconds: 0 });
  }

  #store(module: TestModule, errors: readonly SerializedError[]): void {
    const file = module.relativeModuleId;
    const count = (state: 'passed' | 'failed' | 'skipped'): number => [...module.children.allTests(state)].length;
    const { duration, collectDuration } = module.diagnostic();
    store(this.#run.file, {
      file,
      tryId: this.#tryId,
      passed: count('passed'),
      failed: count('failed') || Number(!module.ok() || errors.length > 0),
      skipped: count('skipped'),
      tried: [...module.children.allTests()].filter(wasTried).length,
      // Quick files share their imports, so the first one would pay for all.
      seconds: Math.round(duration + (isSlow(file) ? collectDuration : 0)) / 1000,
      cpuSeconds: (module.meta() as { cpuSeconds?: number }).cpuSeconds,
      isEdited: this.#isEdited?.() || undefined,
    });
    // Vitest prints errors only after all files, which is hours later, or never if the run is interrupted.
    for (const { stack, message, diff = '' } of this.#run.sources === '' ? [] : errors)
      process.stdout.write(`Error in ${file}:\n${stack ?? message}\n${String(diff)}\n\n`);
  }
}

/** Vitest shows the tests behind a failed hook as skipped. */
function wasTried(test: TestCase): boolean {
  const hasFailedHook = (suite: TestCase['parent']): boolean =>
    suite.errors().length > 0 || (suite.type === 'suite' && hasFailedHook(suite.parent));
  return ['passed', 'failed'].includes(test.result().state) || hasFailedHook(test.parent);
}
