/**
 * How each model family writes tool calls. One entry drives the parser, the grammar and the fallback prompt; docs/internals/extending.md
 * explains how to add one.
 *
 * In a pattern, `$name` is the tool's name, `$arguments` its arguments and `$id` an identifier that is ignored. Whitespace is optional. The
 * trigger, which tells a call from text, runs up to the `^`, or else up to the first whitespace or placeholder.
 */
export interface CallFormat {
  readonly name: string;
  /** Strings that all occur in the template, or in a call that it renders. The first format that matches is used. */
  readonly detect: readonly string[];
  /** Written before the first call and after the last. */
  readonly open?: string;
  readonly close?: string;
  /** The pattern of one call, or all its variants with the usual one first. */
  readonly call: string | readonly string[];
  /** Written between two calls. Undefined: a reply has at most one call. */
  readonly separator?: string;
  /** A trigger that also ends the reasoning, for families that leave out its closing mark before a call. */
  readonly endsReasoning?: string;
  /** Default: a JSON object. */
  readonly arguments?: ArgumentSyntax;
}

export type ArgumentSyntax =
  /** One `$key` and `$value` pattern per parameter. Strings are written raw, and other values as JSON. */
  | { readonly type: 'tags'; readonly parameter: string }
  /** Nested XML elements, with `item` for the items of an array, and this prefix before every tag. */
  | { readonly type: 'elements'; readonly prefix: string }
  /** Python's keyword arguments. */
  | { readonly type: 'python' }
  /** JSON with bare, sorted keys, and raw strings between two of these marks. */
  | { readonly type: 'bare-keys'; readonly quote: string };

const JSON_CALL = '{"name": "$name", "arguments": $arguments}';
const JSON_CALL_WITH_ID = '{"name": "$name", "arguments": $arguments, "id": "$id"}';
const JSON_LIST = { call: JSON_CALL, separator: ', ' };
const MINIMAX = ']<]minimax[>[';
const HARMONY_TYPES = [' <|constrain|>json', ' json', ''];

function tags(parameter: string): ArgumentSyntax {
  return { type: 'tags', parameter };
}

function dsml(name: string, section: string): CallFormat {
  return {
    name,
    detect: [`<｜DSML｜${section}>`],
    open: `<｜DSML｜${section}>\n`,
    call: '<｜DSML｜invoke name="$name">\n$arguments</｜DSML｜invoke>',
    arguments: tags('<｜DSML｜parameter name="$key" string="$id">$value</｜DSML｜parameter>\n'),
    separator: '\n',
    close: `\n</｜DSML｜${section}>`,
  };
}

/** Also the fallback for templates without tools, and the form in which every engine reports calls (contract/inference/tool-text.ts). */
export const HERMES: CallFormat = {
  name: 'Hermes',
  detect: ['<tool_call>', '"arguments"'],
  call: `<tool_call>\n${JSON_CALL}\n</tool_call>`,
  separator: '\n',
};

export const CALL_FORMATS: readonly CallFormat[] = [
  {
    name: 'LLM-jp',
    detect: ['chat_format=llm-jp-harmony'],
    call: 'to=functions.$name<|channel|> commentary <|constrain|> json<|message|> $arguments',
  },
  {
    name: 'Harmony',
    detect: ['<|channel|>', 'to=functions.'],
    call: HARMONY_TYPES.flatMap((type) => [
      `<|channel|>commentary to=functions.^$name${type}<|message|>$arguments`,
      `<|channel|>analysis to=functions.^$name${type}<|message|>$arguments`,
      `to=functions.$name<|channel|>commentary${type}<|message|>$arguments`,
    ]),
  },
  {
    name: 'Gemma 4',
    detect: ['<|tool_call>call:'],
    call: '<|tool_call>^call:$name$arguments<tool_call|>',
    arguments: { type: 'bare-keys', quote: '<|"|>' },
    separator: '',
  },
  {
    name: 'Qwen3-Coder',
    detect: ['<tool_call>', '<function=', '<parameter='],
    // The model sometimes leaves out the first tag.
    call: ['<tool_call>\n<function=', '<function='].map((start) => `${start}$name>\n$arguments</function>\n</tool_call>`),
    endsReasoning: '<tool_call>',
    arguments: tags('<parameter=$key>\n$value\n</parameter>\n'),
    separator: '\n',
  },
  {
    name: 'Seed',
    detect: ['<seed:tool_call>'],
    call: '<seed:tool_call>\n<function=$name>\n$arguments</function>\n</seed:tool_call>',
    arguments: tags('<parameter=$key>$value</parameter>\n'),
    separator: '\n',
  },
  {
    name: 'GLM',
    detect: ['<tool_call>', '<arg_key>'],
    call: '<tool_call>$name\n$arguments</tool_call>',
    arguments: tags('<arg_key>$key</arg_key>\n<arg_value>$value</arg_value>\n'),
    separator: '\n',
  },
  {
    name: 'Hunyuan 3',
    detect: ['<tool_sep:opensource>'],
    open: '<tool_calls:opensource>\n',
    call: '<tool_call:opensource>$name<tool_sep:opensource>\n$arguments</tool_call:opensource>',
    arguments: tags('<arg_key:opensource>$key</arg_key:opensource>\n<arg_value:opensource>$value</arg_value:opensource>\n'),
    separator: '\n',
    close: '\n</tool_calls:opensource>',
  },
  {
    name: 'MiniMax M2',
    detect: ['<minimax:tool_call>'],
    open: '<minimax:tool_call>\n',
    call: '<invoke name="$name">\n$arguments</invoke>',
    arguments: tags('<parameter name="$key">$value</parameter>\n'),
    separator: '\n',
    close: '\n</minimax:tool_call>',
  },
  {
    name: 'MiniMax M3',
    detect: [`${MINIMAX}<tool_call>`],
    open: `${MINIMAX}<tool_call>\n`,
    call: `${MINIMAX}<invoke name="$name">$arguments${MINIMAX}</invoke>`,
    arguments: { type: 'elements', prefix: MINIMAX },
    separator: '\n',
    close: `\n${MINIMAX}</tool_call>`,
  },
  {
    name: 'Muse',
    detect: ['<atem:function_calls>'],
    call: 'to=$name<|message|>^<atem:function_calls>\n<atem:invoke name="$name">\n$arguments</atem:invoke>\n</atem:function_calls>',
    arguments: tags('<atem:parameter name="$key">$value</atem:parameter>\n'),
    separator: '<|eom|><|start|>assistant ',
  },
  dsml('DeepSeek V3.2', 'function_calls'),
  dsml('DeepSeek V4', 'tool_calls'),
  {
    name: 'DeepSeek R1',
    detect: ['<｜tool▁calls▁begin｜>', '```json'],
    open: '<｜tool▁calls▁begin｜>^',
    call: '<｜tool▁call▁begin｜>function<｜tool▁sep｜>$name\n```json\n$arguments\n```<｜tool▁call▁end｜>',
    separator: '\n',
    close: '<｜tool▁calls▁end｜>',
  },
  {
    name: 'DeepSeek V3.1',
    detect: ['<｜tool▁calls▁begin｜>'],
    open: '<｜tool▁calls▁begin｜>^',
    call: '<｜tool▁call▁begin｜>$name<｜tool▁sep｜>$arguments<｜tool▁call▁end｜>',
    separator: '',
    close: '<｜tool▁calls▁end｜>',
  },
  {
    name: 'Kimi K2',
    detect: ['<|tool_calls_section_begin|>'],
    open: '<|tool_calls_section_begin|>^',
    call: '<|tool_call_begin|>functions.$name:$id<|tool_call_argument_begin|>$arguments<|tool_call_end|>',
    separator: '',
    close: '<|tool_calls_section_end|>',
  },
  {
    name: 'Kimi K3',
    detect: ['<|open|>call tool='],
    open: '<|open|>tools<|sep|>^',
    call: '<|open|>call tool="$name" index="$id"<|sep|>$arguments<|close|>call<|sep|>',
    arguments: tags('<|open|>argument key="$key" type="$id"<|sep|>$value<|close|>argument<|sep|>'),
    separator: '',
    close: '<|close|>tools<|sep|><|close|>message<|sep|>',
  },
  { name: 'Mistral Small 3.2', detect: ['[CALL_ID]', '[ARGS]'], call: '[TOOL_CALLS]$name[CALL_ID]$id[ARGS]$arguments', separator: '' },
  { name: 'Ministral', detect: ['[TOOL_CALLS]', '[ARGS]'], call: '[TOOL_CALLS]$name[ARGS]$arguments', separator: '' },
  {
    name: 'Mistral Nemo',
    detect: ['[TOOL_CALLS]'],
    open: '[TOOL_CALLS]^ [',
    call: [JSON_CALL_WITH_ID, JSON_CALL],
    separator: ', ',
    close: ']',
  },
  {
    name: 'Command A',
    detect: ['<|START_ACTION|>'],
    open: '<|START_ACTION|>^[\n    ',
    call: '{"tool_call_id": "$id", "tool_name": "$name", "parameters": $arguments}',
    separator: ',\n    ',
    close: '\n]<|END_ACTION|>',
  },
  {
    name: 'Command R',
    detect: ['<|CHATBOT_TOKEN|>', 'Action:'],
    open: 'Action:^\n```json\n[\n    ',
    call: '{\n        "tool_name": "$name",\n        "parameters": $arguments\n    }',
    separator: ',\n    ',
    close: '\n]\n```',
  },
  {
    name: 'LFM2',
    detect: ['List of tools: '],
    open: '<|tool_call_start|>^[',
    call: '$name($arguments)',
    arguments: { type: 'python' },
    separator: ', ',
    close: ']<|tool_call_end|>',
  },
  {
    name: 'Solar',
    detect: ['<|tool_call:begin|>'],
    open: '<|tool_calls|>^',
    call: '<|tool_call:begin|>$id<|tool_call:name|>$name<|tool_call:args|>$arguments<|tool_call:end|>',
    separator: '',
  },
  {
    name: 'Apertus',
    detect: ['<|tools_prefix|>'],
    open: '<|tools_prefix|>^[',
    call: '{"$name": $arguments}',
    separator: ', ',
    close: ']<|tools_suffix|>',
  },
  {
    name: 'Apriel',
    detect: ['<tool_calls>['],
    open: '<tool_calls>^[\n',
    call: [JSON_CALL, JSON_CALL_WITH_ID],
    separator: ', ',
    close: '\n]</tool_calls>',
  },
  {
    name: 'MiniMax M1',
    detect: ['<tool_calls>\n{"name"'],
    open: '<tool_calls>\n',
    call: JSON_CALL,
    separator: '\n',
    close: '\n</tool_calls>',
  },
  { name: 'Nemotron Nano 2', detect: ['<TOOLCALL>'], open: '<TOOLCALL>^[', ...JSON_LIST, close: ']</TOOLCALL>' },
  { name: 'Granite 3', detect: ['<|tool_call|> followed by a JSON list'], open: '<|tool_call|>^[', ...JSON_LIST, close: ']' },
  { name: 'FireFunction', detect: ['functools['], open: 'functools[^', ...JSON_LIST, close: ']' },
  { name: 'GigaChat 3.1', detect: ['<|function_call|>'], call: `<|function_call|>^${JSON_CALL}` },
  { name: 'GigaChat 3', detect: ['function call<|role_sep|>'], call: `<|message_sep|>\n\nfunction call<|role_sep|>^\n${JSON_CALL}` },
  { name: 'Functionary 3.1', detect: ['<function=', '<|start_header_id|>'], call: '<function=$name>$arguments</function>', separator: '' },
  {
    name: 'Llama 3',
    detect: ['<|start_header_id|>', '"parameters": '],
    // Without the tag a call has no mark of its own, so that trigger includes the name: other JSON stays text.
    call: ['', '"type": "function", '].flatMap((type) => [
      `{${type}"name": "$name", "parameters":^ $arguments}`,
      `<|python_tag|>{^${type}"name": "$name", "parameters": $arguments}`,
    ]),
  },
  HERMES,
];
