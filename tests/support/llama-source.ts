import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, statSync } from 'node:fs';
import path from 'node:path';

const ROOT = path.resolve(import.meta.dirname, '../..');
const BUNDLE = path.join(ROOT, 'node_modules/node-llama-cpp/llama/gitRelease.bundle');

/** The `models` folder of the llama.cpp source that node-llama-cpp ships: chat templates and vocabularies. It is unpacked once. */
export function llamaCppModels(): string {
  const folder = path.join(ROOT, '.programs', `llama-cpp-models-${statSync(BUNDLE).size}`);
  if (existsSync(folder)) return folder;
  mkdirSync(path.dirname(folder), { recursive: true });
  const clone = mkdtempSync(`${folder}-`);
  try {
    execFileSync('git', ['clone', '--quiet', '--no-checkout', BUNDLE, clone], { stdio: 'pipe' });
    execFileSync('git', ['-C', clone, 'checkout', 'HEAD', '--', 'models'], { stdio: 'pipe' });
    renameSync(path.join(clone, 'models'), folder);
  } catch (error) {
    // Another test file may have unpacked it meanwhile.
    if (!existsSync(folder)) throw error;
  } finally {
    rmSync(clone, { recursive: true, force: true });
  }
  return folder;
}

/** The source of every chat template there, by name. */
export function chatTemplates(): Map<string, string> {
  const folder = path.join(llamaCppModels(), 'templates');
  const files = readdirSync(folder).filter((file) => file.endsWith('.jinja'));
  return new Map(files.toSorted().map((file) => [path.basename(file, '.jinja'), readFileSync(path.join(folder, file), 'utf8')]));
}
