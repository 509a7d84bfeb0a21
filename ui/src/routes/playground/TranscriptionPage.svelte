<script lang="ts">
  import { onDestroy } from 'svelte';

  import { sizeText } from '#contract/data/size-text.ts';
  import { languageName, LANGUAGES } from '#contract/speech/languages.ts';
  import { formatTranscript, MAX_RECORDING_BYTES, type Transcript, type TranscriptionProgress, type TranscriptSegment } from '#contract/speech/transcript.ts';
  import { streamTranscription } from '#sdk/client/transcription-stream.ts';

  import { useMay, useSession } from '../../app/context.ts';
  import { keepDraft } from '../../app/keep-draft.svelte.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import { Action } from '../../parts/action.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import CheckField from '../../parts/CheckField.svelte';
  import CopyButton from '../../parts/CopyButton.svelte';
  import { bytes, percent } from '../../parts/format.ts';
  import Notice from '../../parts/Notice.svelte';
  import Problem from '../../parts/Problem.svelte';
  import { saveFile } from '../../parts/save-file.ts';
  import Section from '../../parts/Section.svelte';
  import SelectField from '../../parts/SelectField.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import TextField from '../../parts/TextField.svelte';
  import RequestCode from './RequestCode.svelte';

  const { http } = useSession();
  const may = useMay();
  const query = useQuery({ model: param.text() });
  const list = usePolled(async () => (await http.callableModels()).data.filter(({ kind }) => kind === 'transcription'), () => []);
  const action = new Action();

  const capitalized = (name: string): string => name.replace(/\b\w/g, (letter) => letter.toUpperCase());
  const LANGUAGE_OPTIONS = [{ value: '', text: 'Detect' }, ...LANGUAGES.map((value) => ({ value, text: capitalized(languageName(value)) })).sort((a, b) => a.text.localeCompare(b.text))];
  const DOWNLOADS = [['Text', 'text', 'txt'], ['SRT', 'srt', 'srt'], ['VTT', 'vtt', 'vtt'], ['JSON', 'verbose_json', 'json']] as const;

  const settings = $state({ language: '', prompt: '', translate: false, partial: false });
  keepDraft('transcription', () => settings, (kept) => Object.assign(settings, kept));
  let picker = $state<HTMLInputElement>();
  let file = $state.raw<File>();
  let progress = $state.raw<TranscriptionProgress | null>(null);
  let segments = $state.raw<readonly TranscriptSegment[]>([]);
  let transcript = $state.raw<Transcript | null>(null);
  let stopping: AbortController | undefined;
  const options = $derived((list.value ?? []).map(({ id }) => ({ value: id, text: id })));
  const model = $derived((options.find(({ value }) => value === query.current.model) ?? options[0])?.value ?? '');
  const status = $derived(progress?.waiting ?? (progress?.duration == null ? 'Uploading and decoding' : `Transcribing, ${percent(progress.fraction, 1)}`));
  onDestroy(() => {
    stopping?.abort();
  });

  function transcribe(chosen: File | undefined): void {
    if (chosen === undefined) return;
    void action.run(async () => {
      const { signal } = (stopping = new AbortController());
      file = chosen;
      progress = null;
      segments = [];
      transcript = null;
      if (chosen.size > MAX_RECORDING_BYTES) throw new Error(`The file is larger than the limit of ${sizeText(MAX_RECORDING_BYTES)}.`);
      const onProgress = (next: TranscriptionProgress): void => void (progress = next);
      const onSegments = (next: readonly TranscriptSegment[]): void => void (segments = [...segments, ...next]);
      transcript = await streamTranscription(http, model, chosen, { ...settings, signal, onProgress, onSegments }).catch((error: unknown) => {
        if (signal.aborted) return null;
        throw error;
      });
    });
  }
  function onchange({ currentTarget: input }: { currentTarget: HTMLInputElement }): void {
    transcribe(input.files?.[0]);
    input.value = '';
  }
  function ondrop(event: DragEvent): void {
    if (event.dataTransfer?.files[0] === undefined) return;
    event.preventDefault();
    if (model !== '') transcribe(event.dataTransfer.files[0]);
  }
  function clockOf(seconds: number): string {
    const [h, m, s] = [seconds / 3_600, (seconds / 60) % 60, seconds % 60].map((part) => String(Math.floor(part)).padStart(2, '0'));
    return `${seconds < 3_600 ? '' : `${Number(h)}:`}${m}:${s}`;
  }
</script>

<svelte:window ondragover={(event) => event.preventDefault()} {ondrop} />

<div class="page">
  <header>
    <p class="trail small"><a href="/playground">Playground</a> / Transcription</p>
    <div class="toolbar"><h1 tabindex="-1">Transcription</h1></div>
  </header>
  {#if list.problem}<Problem problem={list.problem} title="The list of models could not be read." again />{/if}

  <div class="columns">
    <Section title="Recording" hint={file ? `${file.name}, ${bytes(file.size)}` : model}>
      {#if model !== ''}
        <div class="stack">
          <div class="row flow">
            <input bind:this={picker} type="file" hidden aria-label="Recording" {onchange} />
            {#if action.busy}
              <Button onclick={() => stopping?.abort()}>Stop</Button>
              {#if progress?.duration != null}<progress aria-label="Transcription" value={progress.fraction}></progress>{/if}
              <p class="quiet" role="status">{status}</p>
            {:else}
              <Button look="solid" onclick={() => picker?.click()}>Choose a file</Button>
              {#if file}<Button onclick={() => transcribe(file)}>Transcribe again</Button>{/if}
              <p class="quiet">Or drop an audio or video file here. The grid erases it afterwards.</p>
            {/if}
          </div>
          {#if action.problem}<Problem problem={action.problem} />{/if}
          {#each transcript?.warnings ?? [] as warning (warning)}<Notice tone="note" role="status"><p><Sentence text={warning} isFragment /></p></Notice>{/each}
          {#if transcript?.text}
            {const done = $derived(transcript)}
            <div class="row flow">
              <p role="status">{capitalized(done.language)}, {clockOf(done.duration)} <CopyButton text={done.text} what="the text" /></p>
              {#each DOWNLOADS as [label, format, extension] (format)}
                <Button onclick={() => saveFile(`${file?.name.replace(/\.[^.]*$/, '')}.${extension}`, new Blob([formatTranscript(done, format)]))}>Save {label}</Button>
              {/each}
            </div>
          {/if}
          {#if segments.length > 0}
            <ol class="stack" aria-label="Transcript" aria-busy={action.busy}>
              {#each segments as { id, start, text } (id)}<li><code class="quiet">{clockOf(start)}</code><span dir="auto" data-verbatim>{text}</span></li>{/each}
            </ol>
          {/if}
          <details>
            <summary>Request as code</summary>
            <RequestCode request={{ path: settings.translate ? 'audio/translations' : 'audio/transcriptions', body: { model } }} />
          </details>
        </div>
      {:else if list.value === null && !list.problem}
        <Skeleton label="The list of models is loading" rows={3} />
      {:else if !list.problem}
        <Notice tone="note">
          <p><b>No model is available for transcription.</b></p>
          <p>{#if may('POST /api/models/pull')}<a href="/models?pull">Pull a Whisper model</a> first, such as <code>hf:openai/whisper-small</code>.{:else}Ask an administrator of the grid to add one, or to allow it for this key.{/if}</p>
        </Notice>
      {/if}
    </Section>

    <Section title="Request">
      <div class="stack">
        {#if options.length > 0}<SelectField label="Model" {options} bind:value={() => model, (value) => query.set({ model: value })} />{/if}
        <SelectField label="Language" options={LANGUAGE_OPTIONS} bind:value={settings.language} />
        <TextField label="Prompt" hint="Names and terms whose spelling the model should follow." rows={3} bind:value={settings.prompt} />
        <CheckField label="Translate into English" bind:checked={settings.translate} />
        <CheckField label="Accept a partial recording" hint="Transcribes what remains of a file that is cut off, or one of several audio tracks." bind:checked={settings.partial} />
      </div>
    </Section>
  </div>
</div>

<style>
  .columns {
    gap: var(--sp-5);
  }
  .row {
    align-items: center;
  }
  .row p {
    flex: 1 1 14em;
  }
  ol {
    gap: var(--sp-2);
  }
  li {
    display: flex;
    gap: var(--sp-3);
    align-items: baseline;
  }
  li code {
    flex: none;
  }
  summary {
    width: max-content;
    padding: var(--sp-2) 0;
    color: var(--ink-2);
  }
  @media (width > 760px) {
    .columns {
      grid-template-columns: minmax(0, 1fr) 290px;
    }
  }
</style>
