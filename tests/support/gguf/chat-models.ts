import { writeFileSync } from 'node:fs';

import { encodeGguf } from './gguf-writer.ts';
import { SPLIT_MODELS, splitModel } from './split-models.ts';

/** An architecture for each kind of cache, with the fewest layers that include one of full attention. */
const MODELS = { dense: ['qwen3', 2], hybrid: ['qwen35', 4], window: ['gemma3', 6] } as const;

export type CacheKind = keyof typeof MODELS;
export const CACHE_KINDS = Object.keys(MODELS) as CacheKind[];

/** As in Qwen3.5, replies begin with four tokens that are dropped once the user has written again. */
export const FORGETFUL_TEMPLATE =
  "{% set ns = namespace(last=0) %}{% for m in messages %}{% if m.role == 'user' %}{% set ns.last = loop.index0 %}{% endif %}{% endfor %}" +
  "{% for m in messages %}{{ '<|im_start|>' + m.role + '\\n' }}{% if m.role == 'assistant' and loop.index0 > ns.last %}{{ '(..)' }}{% endif %}" +
  '{% for call in m.tool_calls or [] %}<tool_call>{{ call.function | tojson }}</tool_call>{% endfor %}' +
  "{{ m.content + '<|im_end|>\\n' }}{% endfor %}{% if add_generation_prompt %}{{ '<|im_start|>assistant\\n(..)' }}{% endif %}";

/** A tiny model with random weights and that template. */
export function writeChatModel(path: string, kind: CacheKind): void {
  const [architecture, layers] = MODELS[kind];
  const { metadata, tensors } = splitModel(architecture, { ...SPLIT_MODELS[architecture], layers });
  const template = ['tokenizer.chat_template', { type: 'string', value: FORGETFUL_TEMPLATE }] as const;
  writeFileSync(path, encodeGguf({ metadata: [...metadata.filter(([key]) => key !== template[0]), template], tensors }));
}
