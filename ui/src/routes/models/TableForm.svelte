<script lang="ts">
  import { proxy } from 'comlink';
  import { onDestroy, untrack } from 'svelte';

  import { generatesText, type ModelKind } from '#contract/inference/model-kind.ts';
  import { ifPossible } from '#runtime/errors.ts';
  import type { TableSource } from '#sdk/client/batches/input-table.ts';
  import { ANSWERS_SUFFIX, HIDDEN_DOCUMENT, SIDE_FILE } from '#sdk/client/batches/side-files.ts';
  import type { TableFlags } from '#sdk/client/batches/plan-table.ts';
  import type { KeepChoice } from '#sdk/client/batches/table-plan.ts';

  import { useSession } from '../../app/context.ts';
  import { keepDraft } from '../../app/keep-draft.svelte.ts';
  import { GridProblem } from '../../live/problem.ts';
  import Button from '../../parts/Button.svelte';
  import CheckField from '../../parts/CheckField.svelte';
  import Fold from '../../parts/Fold.svelte';
  import Form from '../../parts/Form.svelte';
  import { count, counted } from '../../parts/format.ts';
  import Notice from '../../parts/Notice.svelte';
  import NumberField from '../../parts/NumberField.svelte';
  import { saveFile } from '../../parts/save-file.ts';
  import Section from '../../parts/Section.svelte';
  import TextField from '../../parts/TextField.svelte';
  import type { DroppedFile } from '../../platform/mounted-files.ts';
  import type { AnsweredTable, TableRunner } from '../../worker/table.worker.ts';
  import { isCancellation, UploadTask } from '../../worker/upload-task.ts';
  import { expirePickedFolders } from '../jobs/new/dropped-files.ts';
  import FileDrop from '../jobs/new/FileDrop.svelte';

  /** The form of `corpgrid batches run --model`. */
  const { model, kind }: { model: string; kind: ModelKind | undefined } = $props();
  const { key } = useSession();
  const LABELS: Record<string, string> = { '--prompt': 'Prompt', '--ask': 'Question', '--choices': 'Choices', '--schema': 'JSON Schema', '--query': 'Query' };
  /** Patterns skip hidden files. */
  const SCHEMA_FILE = '.schema.json';
  const TABLE = /\.([ct]sv|jsonl|ndjson)$/i;

  let files = $state.raw<readonly DroppedFile[]>([]);
  const form = $state({ prompt: '', query: '', schema: '', isTable: false, areDocuments: false, truncate: false, allServers: false, limit: null as number | null, maxTokens: null as number | null });
  const questions = $state([{ column: '', text: '', choices: '' }]);
  // A run continues only with the same texts, so they last as long as the tab.
  const draftName = $derived(`corpgrid.table.${key.slice(-6)}.${model}`);
  const [savedForm, savedQuestions] = ifPossible(() => JSON.parse(sessionStorage.getItem(untrack(() => draftName)) ?? '') as unknown[]) ?? [];
  Object.assign(form, savedForm, { isTable: false, areDocuments: false });
  Object.assign(questions, savedQuestions);
  keepDraft(untrack(() => draftName), () => ({ files, form, questions }), (kept) => {
    files = kept.files;
    Object.assign(form, kept.form);
    questions.splice(0, Infinity, ...kept.questions);
  });
  const hasOptions = $derived(form.limit !== null || form.maxTokens !== null || form.schema !== '' || form.truncate || form.allServers || (kind === undefined && form.query !== ''));
  /** A result is shown only beside the settings that it was made with. */
  const settings = $derived(JSON.stringify([model, form, questions.filter(({ column, text, choices }) => column + text + choices !== '')]));
  let step = $state<string | null>(null);
  /** The question whether to keep answers, while the run waits for the reply. */
  let doubt = $state.raw<(KeepChoice & { resolve: (keeps: boolean) => void }) | null>(null);
  let result = $state.raw<(AnsweredTable & { name: string; input: typeof files; settings: string }) | null>(null);
  let drop: FileDrop;
  let task: UploadTask<TableRunner> | null = null;
  onDestroy(() => task?.close());
  // The question is about the files and settings with which the run has started.
  $effect(() => {
    void [files, settings];
    if (untrack(() => doubt) !== null) task?.close();
    doubt = null;
  });

  const refusal = (message: string): GridProblem => new GridProblem({ code: 'BAD_REQUEST', message });

  const isHidden = (path: string): boolean => /(^|\/)\./.test(path) && (path.includes('/') || !HIDDEN_DOCUMENT.test(path));
  const shown = $derived(files.map(({ path }) => path).filter((path) => !isHidden(path) && !SIDE_FILE.test(path) && !path.endsWith(ANSWERS_SUFFIX)));
  const tableAmongOthers = $derived(shown.length > 1 ? shown.find((path) => TABLE.test(path)) : undefined);
  const isAmbiguous = $derived(shown.length === 1 && !TABLE.test(shown[0] ?? ''));

  function onchange(next: typeof files): void {
    const before = shown.join('\n');
    files = next;
    if (shown.join('\n') !== before) Object.assign(form, { isTable: false, areDocuments: false });
  }

  function sourceOf(): TableSource {
    const [first] = shown;
    if (first === undefined) throw refusal('Add a table or some text files first.');
    if (tableAmongOthers !== undefined && !form.areDocuments) throw refusal(`${tableAmongOthers} is a table. Add it without other files, or choose "Each file is one row".`);
    if (isAmbiguous && form.isTable === form.areDocuments) throw refusal(`${first} may be a table or a document. Choose either "This file is a table with a header" or "Each file is one row".`);
    if (shown.length === 1 && (form.isTable || TABLE.test(first))) return /\.(jsonl|ndjson)$/i.test(first) ? { jsonl: first } : { csv: first };
    // A named file is sent without a check, and a table among documents may be an earlier result.
    return { each: ['**', ...shown.filter((path) => !path.includes('/') && !TABLE.test(path))] };
  }

  function flagsOf(source: TableSource): TableFlags {
    for (const { column, text, choices } of questions) {
      if (column.includes('=')) throw refusal(`The name of the column "${column}" cannot contain "=".`);
      // The prompt is the question only if there is no other.
      const needsText = choices.trim() ? questions.some((other) => other.text.trim()) : column.trim() !== '';
      if (needsText && !text.trim()) throw refusal(`Write the question for the column "${column.trim() || 'answer'}".`);
    }
    const pairs = (field: 'text' | 'choices'): string[] => questions.flatMap((each) => (each[field].trim() ? `${each.column.trim() || 'answer'}=${each[field]}` : []));
    const texts = { prompt: form.prompt || undefined, query: form.query || undefined, schema: form.schema.trim() ? SCHEMA_FILE : undefined };
    return { model, ...source, ...texts, ask: pairs('text'), choices: pairs('choices'), truncate: form.truncate, allServers: form.allServers, limit: form.limit ?? undefined, maxTokens: form.maxTokens ?? undefined };
  }

  async function keepsAnswers(choice: KeepChoice): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<boolean>();
    doubt = { ...choice, resolve };
    const keeps = await promise;
    doubt = null;
    return keeps;
  }

  async function run(): Promise<void> {
    if (!(await drop.refresh())) return;
    const source = sourceOf();
    const flags = flagsOf(source);
    const only = source.csv ?? source.jsonl ?? '';
    const format = 'jsonl' in source || kind === 'embeddings' ? 'jsonl' : 'csv';
    const name = `${only.replace(/^.*\/|\.\w+$/g, '') || 'files'}-answers.${format === 'csv' && /\.tsv$/i.test(only) ? 'tsv' : format}`;
    const all = form.schema.trim() ? [...files, { path: SCHEMA_FILE, file: new File([form.schema], SCHEMA_FILE) }] : files;
    const origin = { input: files, settings };
    ifPossible(() => sessionStorage.setItem(draftName, JSON.stringify([form, questions])));
    result = null;
    step = 'reading the files';
    task = new UploadTask<TableRunner>(new Worker(new URL('../../worker/table.worker.ts', import.meta.url), { type: 'module' }));
    try {
      const onProgress = proxy((text: string) => void (step &&= text));
      result = { name, ...origin, ...(await task.call((remote) => remote.run(key, all, flags, format, onProgress, proxy(keepsAnswers)), (path) => LABELS[path] ?? 'Files')) };
      expirePickedFolders();
    } catch (failure) {
      if (!isCancellation(failure)) throw failure;
    } finally {
      step = null;
      task.close();
    }
  }
</script>

<Section title="Run on a table" hint="The same table comes back with the answers. A second run can keep them, and send only new and failed rows.">
  <Form submit="Run" onsubmit={run}>
    <FileDrop bind:this={drop} {files} hint="One CSV or JSONL table, or text files that become one row each." {onchange} />
    {#if isAmbiguous}
      <CheckField label="This file is a table with a header" bind:checked={form.isTable} />
    {/if}
    {#if isAmbiguous || tableAmongOthers !== undefined}
      <CheckField label="Each file is one row" hint="A table is then one text too." bind:checked={form.areDocuments} />
    {/if}
    <TextField label="Prompt" rows={2} bind:value={form.prompt} hint={'What the model reads of a row. {Text} stands for the column Text, and {text} for the text of a file. \\{ is a plain brace.'} />
    {#if generatesText(kind)}
      {#each questions as question, at (at)}
        <div class="fields" role="group" aria-label="Question {at + 1}">
          <TextField label="New column" placeholder="answer" bind:value={question.column} />
          <TextField label="Question" bind:value={question.text} />
          <TextField label="Choices" placeholder="optional: yes, no" bind:value={question.choices} />
        </div>
      {/each}
      <div><Button onclick={() => questions.push({ column: '', text: '', choices: '' })}>Add a question</Button></div>
    {:else if kind === 'rerank'}
      <TextField label="Query" required bind:value={form.query} />
    {/if}
    <Fold title="More options" open={hasOptions}>
      <NumberField label="First rows only" min={1} step={1} placeholder="all" bind:value={form.limit} />
      {#if generatesText(kind)}
        <NumberField label="Tokens of an answer" min={1} step={1} placeholder="1024" bind:value={form.maxTokens} />
        <TextField label="JSON Schema" rows={4} hint="Each field of its object becomes a column." bind:value={form.schema} />
      {:else}
        <CheckField label="Truncate long texts" hint="The model reads the start of a text that does not fit its context." bind:checked={form.truncate} />
      {/if}
      {#if kind === undefined}
        <TextField label="Query" hint="Only for a reranker. The server has not said what kind this model is." bind:value={form.query} />
      {/if}
      <CheckField label="Use all servers" hint="If the grid cannot compare the weights of the model’s servers, a table otherwise uses one of them." bind:checked={form.allServers} />
    </Fold>
    {#if doubt !== null}
      <Notice tone="warn" role="alert">
        <p>{doubt.cause}.</p>
        {#if doubt.condition}<p>Asking again helps only if {doubt.condition}.</p>{/if}
        <div class="flow">
          <Button onclick={() => doubt?.resolve(true)}>Keep its {doubt.answers}</Button>
          <Button onclick={() => doubt?.resolve(false)}>Ask all rows again</Button>
        </div>
      </Notice>
    {:else if step !== null}
      <Notice tone="note" role="status">
        <p>{step}</p>
        <p class="quiet">If you leave, the batch continues. Run the same form again to get its table.</p>
      </Notice>
    {:else if result !== null && result.input === files && result.settings === settings}
      {const { name, content, rows, failed, reused, notes } = $derived(result)}
      <Notice tone={failed === 0 ? 'good' : 'bad'} role="status">
        <p><b>{count(rows - failed)} of {counted(rows, 'row')} answered</b>{reused === 0 ? '' : ` (${counted(reused, 'answer')} reused)`}</p>
        {#if rows === form.limit}<p>These are the first rows only. For all rows, clear that field under “More options”.</p>{/if}
        {#each notes as note, at (at)}<p>{note}</p>{/each}
        <p><Button onclick={() => saveFile(name, content)}>Download {name}</Button></p>
      </Notice>
    {/if}
  </Form>
</Section>

<style>
  .fields {
    display: grid;
    gap: var(--sp-3);
  }
  @media (min-width: 720px) {
    .fields {
      grid-template-columns: minmax(0, 1fr) minmax(0, 2fr) minmax(0, 1.5fr);
    }
  }
</style>
