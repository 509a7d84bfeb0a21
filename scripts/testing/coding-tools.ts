import type { Tool } from './tool.ts';

const CODING_AGENTS = 'conformance/coding-agents.slow';
export const SERVED_AGENTS = 'conformance/served-agents.slow';

/** The coding agents that tests run against a grid. */
export const CODING_TOOLS: readonly Tool[] = [
  {
    name: 'codex',
    check: '"${CORPGRID_CODEX:-codex}" --version',
    files: [CODING_AGENTS, SERVED_AGENTS],
    variable: ['CORPGRID_CODEX', 'node_modules/.bin/codex'],
    recipe: { npm: '@openai/codex@0.177.3' },
  },
  {
    name: 'claude-code',
    check: '"${CORPGRID_CLAUDE:-claude}" --version',
    files: [SERVED_AGENTS],
    variable: ['CORPGRID_CLAUDE', 'node_modules/.bin/claude'],
    recipe: { npm: '@anthropic-ai/claude-code@2.1.358' },
  },
  {
    name: 'opencode',
    check: '"${CORPGRID_OPENCODE:-opencode}" --version',
    files: [CODING_AGENTS],
    variable: ['CORPGRID_OPENCODE', 'node_modules/.bin/opencode'],
    recipe: { npm: 'opencode-ai@1.19.5' },
  },
];
