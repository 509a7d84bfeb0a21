import type { Reporter, SerializedError, TestModule, Vitest } from 'vitest/node';

import { nameOfSources, watchSources } from './checkouts.ts';
import { isSlow } from './durations.ts';
import { readRun, store, UNHANDLED } from './stored-run.ts';

/** Asking git takes longer than many quick files do. */
const CHECK_SOURCES_MS = 5_000;

/** Stores each file's result when the file ends, in the run that TEST_RUN_FILE names. */
export default class ResultReporter implements Reporter {
  readonly #run = readRun(process.env['TEST_RUN_FILE'] ?? '');
  readonly #stored = new Set<unknown>();
  readonly #wasWritten = this.#run.sources === '' ? undefined : watchSources();
  #unhandled = (): unknown[] => [];
  #isInterrupted = false;
  #isEdited = false;
  #nextCheck = 0;

  onInit(vitest: Vitest): void {
    this.#unhandled = () => vitest.state.getUnhandledErrors();
    // After `--bail`, the remaining tests look skipped.
    vitest.onCancel(() => void (this.#isInterrupted = true));
    // Ctrl-C also ends the processes of the running tests, whose failures then say nothing about the product.
    for (const signal of ['SIGINT', 'SIGTERM'] as const) process.prependOnceListener(signal, () => (this.#isInterrupted = true));
  }

  onTestModuleEnd(module: TestModule): void {
    if (this.#isInterrupted) return;
    const file = module.relativeModuleId;
    const count = (state: 'passed' | 'failed' | 'skipped'): number => [...module.children.allTests(state)].length;
    const unhandled = (this.#unhandled() as SerializedError[]).filter((error) => error['VITEST_TEST_PATH'] === module.moduleId);
    for (const error of unhandled) this.#stored.add(error);
    const { duration, collectDuration } = module.diagnostic();
    const isKept = this.#run.sources !== '';
    this.#isEdited ||= this.#wasWritten?.() === true;
    // Only git knows of new files.
    if (isKept && !this.#isEdited && (isSlow(file) || performance.now() > this.#nextCheck)) {
      this.#isEdited = nameOfSources() !== this.#run.sources;
      this.#nextCheck = performance.now() + CHECK_SOURCES_MS;
    }
    store(this.#run.file, {
      file,
      passed: count('passed'),
      failed: count('failed') || Number(!module.ok() || unhandled.length > 0),
      skipped: count('skipped'),
      // Quick files share their imports, so the first one would pay for all.
      seconds: Math.round(duration + (isSlow(file) ? collectDuration : 0)) / 1000,
      cpuSeconds: (module.meta() as { cpuSeconds?: number }).cpuSeconds,
      isEdited: this.#isEdited || undefined,
    });
    if (isKept) printErrors(module, unhandled);
  }

  onTestRunEnd(_modules: unknown, errors: readonly SerializedError[]): void {
    if (this.#isInterrupted || errors.every((error) => this.#stored.has(error))) return;
    store(this.#run.file, { file: UNHANDLED, passed: 0, failed: 1, skipped: 0, seconds: 0 });
  }
}

/** Vitest prints errors only after all files, which is hours later, or never if the run is interrupted. */
function printErrors(module: TestModule, unhandled: readonly SerializedError[]): void {
  const ofHooks = [module, ...module.children.allSuites()].flatMap((suite) => suite.errors());
  const ofTests = [...module.children.allTests('failed')].flatMap((test) => test.result().errors ?? []);
  for (const { stack, message, diff = '' } of [...ofHooks, ...ofTests, ...unhandled])
    process.stdout.write(`Error in ${module.relativeModuleId}:\n${stack ?? message}\n${String(diff)}\n\n`);
}
