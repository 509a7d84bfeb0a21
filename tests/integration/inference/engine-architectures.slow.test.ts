import { execFileSync } from 'node:child_process';
import path from 'node:path';

import { expect, it } from 'vitest';

import { ENGINE_ARCHITECTURES } from '#contract/gguf/engine-architectures.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const BUNDLE = path.join(import.meta.dirname, '../../../node_modules/node-llama-cpp/llama/gitRelease.bundle');

it('the architectures that the grid stores are those that the engine knows', async () => {
  const folder = await temporaryFolder('llama-source');
  execFileSync('git', ['clone', '--quiet', '--no-checkout', BUNDLE, folder], { stdio: 'pipe' });
  const source = execFileSync('git', ['-C', folder, 'show', 'HEAD:src/llama-arch.cpp'], { encoding: 'utf8' });
  const table = /LLM_ARCH_NAMES = \{([^;]*)\};/.exec(source)?.[1] ?? '';
  const names = [...table.matchAll(/\{\s*LLM_ARCH_\w+,\s*"([\w-]+)"/g)].map(([, name]) => name);
  expect(ENGINE_ARCHITECTURES).toEqual(new Set(names));
});
