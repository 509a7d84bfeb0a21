/** Shortened Jinja chat templates that handle reasoning as their model families do. Tools and images are left out. */

const chatMl = (generation: string): string => `
{%- set ns = namespace(open=true, last=messages|length - 1) %}
{%- for message in messages[::-1] %}
  {%- set index = messages|length - 1 - loop.index0 %}
  {%- if ns.open and message.role == 'user' and not (message.content.startswith('<tool_response>') and message.content.endswith('</tool_response>')) %}
    {%- set ns.open = false %}{%- set ns.last = index %}
  {%- endif %}
{%- endfor %}
{%- for message in messages %}
  {%- set content = message.content %}
  {%- if message.role == 'assistant' %}
    {%- set thoughts = message.reasoning_content if message.reasoning_content is string else '' %}
    {%- if not thoughts and '</think>' in content %}
      {%- set thoughts = content.split('</think>')[0].split('<think>')[-1].strip('\\n') %}
      {%- set content = content.split('</think>')[-1].lstrip('\\n') %}
    {%- endif %}
    {%- if loop.index0 > ns.last and (loop.last or thoughts) %}
      {{- '<|im_start|>assistant\\n<think>\\n' + thoughts.strip('\\n') + '\\n</think>\\n\\n' + content.lstrip('\\n') }}
    {%- else %}
      {{- '<|im_start|>assistant\\n' + content }}
    {%- endif %}
    {{- '<|im_end|>\\n' }}
  {%- else %}
    {{- '<|im_start|>' + message.role + '\\n' + content + '<|im_end|>\\n' }}
  {%- endif %}
{%- endfor %}
{%- if add_generation_prompt %}{{- '<|im_start|>assistant\\n' }}${generation}{%- endif %}`;

const EMPTY = "{{- '<think>\\n\\n</think>\\n\\n' }}";

/** The model opens its reasoning itself. An empty reasoning block in the prompt turns it off. */
export const QWEN_3 = chatMl(`{%- if enable_thinking is defined and enable_thinking is false %}${EMPTY}{%- endif %}`);

/** The prompt opens the reasoning. */
export const QWEN_3_5 = chatMl(
  `{%- if enable_thinking is defined and enable_thinking is false %}${EMPTY}{%- else %}{{- '<think>\\n' }}{%- endif %}`,
);

/** The prompt opens the reasoning, and there is no switch. */
export const DEEPSEEK_R1 = `{{- bos_token }}
{%- for message in messages %}
  {%- if message.role == 'system' %}{{- message.content }}
  {%- elif message.role == 'user' %}{{- '<｜User｜>' + message.content }}
  {%- else %}{{- '<｜Assistant｜>' + message.content.split('</think>')[-1] + '<｜end▁of▁sentence｜>' }}{%- endif %}
{%- endfor %}
{%- if add_generation_prompt %}{{- '<｜Assistant｜><think>\\n' }}{%- endif %}`;

/** It has its own marks, which a system prompt tells the model to use. Turns must alternate. */
export const MAGISTRAL = `{{- bos_token }}
{%- set system = 'First draft your thoughts: [THINK]Your thoughts[/THINK]Your answer.' %}
{%- if messages[0].role == 'system' %}{%- set system = messages[0].content %}{%- set messages = messages[1:] %}{%- endif %}
{{- '[SYSTEM_PROMPT]' + system + '[/SYSTEM_PROMPT]' }}
{%- for message in messages %}
  {%- if (message.role == 'user') != (loop.index0 % 2 == 0) %}{{- raise_exception('roles must alternate') }}{%- endif %}
  {%- if message.role == 'user' %}{{- '[INST]' + message.content + '[/INST]' }}{%- else %}{{- message.content + eos_token }}{%- endif %}
{%- endfor %}`;

/** It has separate channels for the reasoning and the answer, and a reasoning effort. */
export const GPT_OSS = `{{- '<|start|>system<|message|>Reasoning: ' + (reasoning_effort if reasoning_effort is defined else 'medium') + '<|end|>' }}
{%- for message in messages %}
  {%- if message.role == 'assistant' %}{{- '<|start|>assistant<|channel|>final<|message|>' + message.content + '<|end|>' }}
  {%- elif message.role == 'system' %}{{- '<|start|>developer<|message|># Instructions\\n\\n' + message.content + '<|end|>' }}
  {%- else %}{{- '<|start|>user<|message|>' + message.content + '<|end|>' }}{%- endif %}
{%- endfor %}
{%- if add_generation_prompt %}{{- '<|start|>assistant' }}{%- endif %}`;

/** Qwen 3.8 adds this to the template of Qwen 3.5: three efforts, no instruction for `medium`, and an error for any other. */
export const QWEN_3_8_EFFORTS = `{%- set effort = reasoning_effort | default('xhigh') %}
{%- if enable_thinking is not false %}
  {%- if effort not in ('xhigh', 'medium', 'low') %}{{- raise_exception('Unexpected reasoning effort ' ~ effort) }}{%- endif %}
  {%- if effort != 'medium' %}{{- 'Effort: ' ~ effort ~ '.' }}{%- endif %}
{%- endif %}`;
