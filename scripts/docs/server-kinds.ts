import { type Feature, FEATURES, KINDS } from '#agent/inference/upstream/server-kinds.ts';
import type { ServerAbility } from '#contract/inference/server-abilities.ts';

import { table } from './markdown.ts';

/** The entries of `x-corpgrid-ignored` that each ability prevents. */
const UNVERIFIED: Partial<Record<ServerAbility, string>> = {
  takesSampling: '`temperature`, `seed`, `top_p`, `top_k`, `min_p` and the penalties',
  takesLogitBias: '`logit_bias`',
  takesPrefill: '`prefill`',
  takesTemplateVariables: '`chat_template_kwargs`, `earlier_reasoning`, `reasoning_effort`',
  enforcesContext: '`context`',
  showsEnclosingTokens: '`empty_prompt`, `enclosing_tokens`',
  countsEachEvent: '`usage`',
};

export function serverKindsPage(): string[] {
  const kinds = Object.values(KINDS);
  const titles = kinds.map(({ title }) => title);
  const features = (Object.keys(FEATURES) as Feature[]).map((name) => [
    name.includes(' ') ? name : `\`${name}\``,
    ...kinds.map(({ refuses }) => (refuses.includes(name) ? 'refused' : 'sent')),
  ]);
  const known = Object.entries(UNVERIFIED).map(([ability, names]) => [
    names,
    ...kinds.map(({ abilities }) => (abilities.some((one) => one === ability) ? 'yes' : 'no')),
  ]);
  return [
    '# Kinds of servers',
    'The agent recognizes the kind of a [model server](../models/servers.md) or an [upstream](../models/upstreams.md) from its list of models.',
    '## Fields',
    'A neutral value is never refused. No server takes `deterministic`, or the chat template of `models set`.',
    table(
      ['field', ...titles],
      [
        ...features,
        ['reasoning of earlier replies', ...kinds.map(({ reasoningFields }) => (reasoningFields.length > 0 ? 'sent' : 'not sent'))],
      ],
    ),
    'The repetition penalty of vLLM and SGLang counts the whole context. All penalties of llama-server and Ollama count the last tokens of ' +
      'prompt and completion. Ollama puts images before the text of their message.',
    '## Known behaviour',
    'Where a kind is not known to treat a part of a request as the built-in engine does, and the agent has not observed it, the reply lists that ' +
      'part as [unverified](model-behaviour.md#unverified-parts-of-a-request).',
    table(['known for', ...titles], known),
  ];
}
