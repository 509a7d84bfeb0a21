import type { EffortLevel } from '#contract/inference/reasoning-effort.ts';

import { CALL_FORMATS, type CallFormat } from './call-formats.ts';
import { effortLevelsOf } from './effort-levels.ts';
import type { Render } from './jinja.ts';
import { REASONING_FORMATS, type ReasoningFormat } from './reasoning-formats.ts';

/** What a chat template can do. It is found by rendering sample conversations, since templates declare nothing. */
export interface TemplateTraits {
  /** Undefined: the family's calls are unknown or it has none. Tools then use the generic format. */
  readonly calls: CallFormat | undefined;
  readonly reasoning: ReasoningFormat | undefined;
  /** Whether the template renders each of these parts of a conversation. */
  readonly showsTools: boolean;
  readonly showsCalls: boolean;
  readonly showsResults: boolean;
  readonly showsSystem: boolean;
  readonly showsLaterSystem: boolean;
  readonly showsDocuments: boolean;
  /** The template's switch is `thinking_mode`, as in MiniMax M3. */
  readonly hasThinkingMode: boolean;
  /** `enable_thinking: false` changes the prompt. */
  readonly hasThinkingSwitch: boolean;
  /** The template's levels of reasoning effort in ascending order; empty if it has none. */
  readonly efforts: readonly EffortLevel[];
  /** How the template wants an assistant's message. */
  readonly shape: MessageShape;
  /** What the template writes after an assistant's answer. */
  readonly replyEnd: string;
  /** What the template writes to start an assistant's message. */
  readonly replyStart: string;
}

/** The traits by which the messages for a server are repaired. */
export type ServerTemplate = Pick<
  TemplateTraits,
  'calls' | 'showsTools' | 'showsCalls' | 'showsResults' | 'showsSystem' | 'showsLaterSystem' | 'reasoning'
> & { readonly hasThinkingSwitch?: boolean; readonly shape?: Pick<MessageShape, 'shortIds'> };

export interface MessageShape {
  /** Content is a list of typed blocks. */
  readonly blocks: boolean;
  /** A call's arguments are JSON text instead of a mapping. */
  readonly textArguments: boolean;
  /** A message with calls and no text has null as its content. */
  readonly nullContent: boolean;
  /** Call ids have nine letters or digits. */
  readonly shortIds: boolean;
  readonly reasoningField: 'reasoning_content' | 'thinking' | 'reasoning' | 'blocks';
  /** Results are `tool_responses` of the message with the calls, as in the first templates of Gemma 4. */
  readonly inlineResults: boolean;
  /** A message with calls may have both text and reasoning. */
  readonly textBesideReasoning: boolean;
}

export interface AssistantReply {
  readonly content: string;
  readonly reasoning?: string | undefined;
  readonly calls?: readonly { readonly id: string; readonly name: string; readonly arguments: unknown }[];
}

export function contentOf(text: string, { blocks }: Pick<MessageShape, 'blocks'>): unknown {
  return blocks ? [{ type: 'text', text }] : text;
}

export function assistantMessage({ content, reasoning = '', calls = [] }: AssistantReply, shape: MessageShape): object {
  const text = calls.length > 0 && reasoning !== '' && !shape.textBesideReasoning ? '' : content;
  const message: Record<string, unknown> = { role: 'assistant', content: contentOf(text, shape) };
  if (calls.length > 0) {
    message['tool_calls'] = calls.map(({ id, name, arguments: given }) => ({ type: 'function', function: { name, arguments: given }, id }));
    if (text === '' && shape.nullContent) message['content'] = null;
  }
  if (reasoning === '') return message;
  if (shape.reasoningField !== 'blocks') return { ...message, [shape.reasoningField]: reasoning };
  return {
    ...message,
    content: [
      { type: 'thinking', thinking: reasoning },
      { type: 'text', text },
    ],
  };
}

const PARAMETERS = { type: 'object', properties: { probeKey: { type: 'string', description: 'A key.' } }, required: ['probeKey'] };
const TOOLS = [{ type: 'function', function: { name: 'probeTool', description: 'probeDescription', parameters: PARAMETERS } }];
const SHORT_ID = 'probeId01';

export function traitsOf(source: string, render: Render): TemplateTraits {
  const renderOrEmpty = (messages: readonly object[], variables: object = {}): string => {
    try {
      return render({ messages, add_generation_prompt: true, enable_thinking: true, ...variables });
    } catch {
      return '';
    }
  };
  const blocks = !renderOrEmpty([{ role: 'user', content: 'probeUser' }]).includes('probeUser');
  const message = (role: string, text: string): object => ({ role, content: contentOf(text, { blocks }) });
  const user = message('user', 'probeUser');
  const usual: MessageShape = {
    blocks,
    textArguments: false,
    nullContent: false,
    shortIds: false,
    inlineResults: false,
    reasoningField: 'reasoning_content',
    textBesideReasoning: true,
  };
  const renderToolExchange = (shape: MessageShape, overrides: Partial<AssistantReply> = {}, id = SHORT_ID): string => {
    const calls = [{ id, name: 'probeTool', arguments: shape.textArguments ? '{"probeKey": "probeValue"}' : { probeKey: 'probeValue' } }];
    const result = { ...message('tool', 'probeResult'), name: 'probeTool', tool_call_id: id };
    return renderOrEmpty([user, assistantMessage({ content: '', calls, ...overrides }, shape), result], { tools: TOOLS });
  };
  const renderAnswer = (shape: MessageShape): string =>
    renderOrEmpty([user, assistantMessage({ content: 'probeAnswer', reasoning: 'probeReasoning' }, shape)], {
      add_generation_prompt: false,
    });

  const callShape = [{}, { nullContent: true }, { textArguments: true }, { textArguments: true, nullContent: true }]
    .map((change) => ({ ...usual, ...change }))
    .find((shape) => renderToolExchange(shape).includes('probeValue'));
  const base = callShape ?? usual;
  const reasoningShape = (['reasoning_content', 'thinking', 'reasoning', 'blocks'] as const)
    .map((reasoningField) => ({ ...base, reasoningField }))
    .find((shape) => /(?<!['"])probeReasoning/.test(renderAnswer(shape) + renderToolExchange(shape, { reasoning: 'probeReasoning' })));
  const sample = renderToolExchange(base);
  const shape: MessageShape = {
    ...(reasoningShape ?? base),
    inlineResults: source.includes('tool_responses') && !sample.includes('response:probeTool'),
    shortIds: sample !== '' && renderToolExchange(base, {}, 'call_with_a_longer_id') === '',
    textBesideReasoning:
      sample === '' || renderToolExchange(reasoningShape ?? base, { content: 'probeAnswer', reasoning: 'probeReasoning' }) !== '',
  };
  const answer = renderAnswer(shape);
  const evidence = [source, sample, answer].join('\n');
  const later = [message('system', 'probeSystem'), user, message('assistant', 'probeAnswer'), message('system', 'probeLater'), user];
  return {
    calls: CALL_FORMATS.find(({ detect }) => detect.every((text) => evidence.includes(text))),
    reasoning: REASONING_FORMATS.find(({ detect, close }) => evidence.includes(detect ?? close)),
    showsTools: renderOrEmpty([user], { tools: TOOLS }).includes('probeDescription'),
    showsCalls: callShape !== undefined,
    showsResults: sample.includes('probeResult'),
    showsSystem: renderOrEmpty([message('system', 'probeSystem'), user]).includes('probeSystem'),
    showsLaterSystem: renderOrEmpty(later).includes('probeLater'),
    showsDocuments: renderOrEmpty([user], { documents: [{ doc_id: 1, title: 'a', text: 'probeDocument' }] }).includes('probeDocument'),
    hasThinkingMode: renderOrEmpty([user], { thinking_mode: 'enabled' }) !== renderOrEmpty([user], { thinking_mode: 'disabled' }),
    hasThinkingSwitch: renderOrEmpty([user]) !== renderOrEmpty([user], { enable_thinking: false, thinking: false }),
    efforts: effortLevelsOf((variables) => renderOrEmpty([user], variables)),
    shape,
    replyStart: renderOrEmpty([user]).slice(renderOrEmpty([user], { add_generation_prompt: false }).length),
    replyEnd: answer.split('probeAnswer')[1] ?? '',
  };
}
