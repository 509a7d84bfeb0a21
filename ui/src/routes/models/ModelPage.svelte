<script lang="ts">
  import { kindOf } from '#contract/inference/model-kind.ts';
  import { minReplicasOf } from '#contract/inference/model-settings.ts';
  import type { ModelReport } from '#contract/inference/models.ts';
  import { UPSTREAM_SIZE } from '#contract/inference/models.ts';
  import { cardOf } from '#sdk/client/batches/table-plan.ts';

  import { useMay, useRouter, useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { Action } from '../../parts/action.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Cell from '../../parts/Cell.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import CopyButton from '../../parts/CopyButton.svelte';
  import FigureBand from '../../parts/FigureBand.svelte';
  import { bytes, count, counted, duration, shortHash } from '../../parts/format.ts';
  import Notice from '../../parts/Notice.svelte';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import RequestCode from '../playground/RequestCode.svelte';
  import BatchList from './BatchList.svelte';
  import FitSection from './FitSection.svelte';
  import { exampleRequest, fileBytesOf, isLoaded, modelState, speedText } from './model-state.ts';
  import ReplicaTable from './ReplicaTable.svelte';
  import ServerSection from './ServerSection.svelte';
  import SettingsForm from './SettingsForm.svelte';
  import TableForm from './TableForm.svelte';
  import TrialReport from './TrialReport.svelte';

  /** `model` is a name or an alias. */
  const { model: given }: { model: string } = $props();
  const { http } = useSession();
  const router = useRouter();
  const may = useMay();
  const POLL_MS = 1_000;
  const report = usePolled(http.model, () => [given], POLL_MS);
  const action = new Action();
  let removal = $state<Confirm>();
  let fitQuery = $state('');

  const isGone = $derived(report.problem?.code === 'NOT_FOUND');
  const model = $derived(isGone ? null : report.value);
  const name = $derived(report.value?.name ?? given);
  const names = $derived([name, ...(model?.settings.aliases ?? [])]);
  /** Such a model runs in jobs, and has no replicas. */
  const isSpeech = $derived(model?.facts?.purpose === 'speech');
  const mayLoad = $derived(may('POST /api/models/:name/load') && !isSpeech);

  function act(what: 'load' | 'unload', device?: string): void {
    void action.run(() => http.modelAction(name, what, { device })).then(report.refresh);
  }
  let batchList = $state<BatchList>();
  /** The answers of an offline model remain in its batches. */
  const offlineBatch = $derived(isGone ? batchList?.latest() : undefined);
  async function remove(): Promise<void> {
    await http.deleteModel(name);
    router.go('/models');
  }
  function figuresOf({ speed, queued, replicas }: ModelReport) {
    const note = speed.samples === 0 ? 'no completion in 15 minutes' : `median of ${counted(speed.samples, 'recent completion')}`;
    return [
      { label: 'Tokens per second', value: speedText(speed.tokensPerSecond), note },
      { label: 'Time to first token', value: duration(speed.firstTokenMs), note: 'including queue and load' },
      { label: 'Running', value: count(replicas.reduce((sum, { active }) => sum + active, 0)), note: 'requests on replicas' },
      { label: 'Queued', value: count(queued), note: 'waiting for a slot or a load' },
    ];
  }
</script>

<svelte:head><title>{name} · CorpGrid</title></svelte:head>

<div class="page">
  <header>
    <p class="trail small"><a href="/models">Models</a> / {name}</p>
    <div class="toolbar">
      <h1 tabindex="-1">{name}</h1>
      {#if model}
        {const { kind, text } = $derived(modelState(model))}
        {const loaded = $derived(model.replicas.some(isLoaded) || Boolean(model.server?.jobs?.length))}
        <p role="status"><Cell {kind} /> {text}</p>
        <div class="end">
          {#if mayLoad}<Button busy={action.busy} onclick={() => act(loaded ? 'unload' : 'load')}>{loaded ? 'Unload' : 'Load'}</Button>{/if}
          {#if (model.stored || model.server) && may('DELETE /api/models/:name')}<Button onclick={() => removal?.open()}>Remove</Button>{/if}
          {#if may('POST /v1/chat/completions') && ['chat', 'text'].includes(model.kind ?? kindOf(model.facts))}
            <Button look="solid" onclick={() => router.go(`/playground?model=${encodeURIComponent(name)}`)}>Open in playground</Button>
          {:else if isSpeech && may('POST /v1/audio/transcriptions')}
            <Button look="solid" onclick={() => router.go(`/playground/transcription?model=${encodeURIComponent(name)}`)}>Open in playground</Button>
          {/if}
        </div>
      {/if}
    </div>
  </header>

  {#if action.problem}<Problem problem={action.problem} />{/if}
  {#if report.problem && !offlineBatch}<Problem problem={report.problem} again={!isGone} />{/if}
  {#if model}
    {#if !isSpeech}<FigureBand figures={figuresOf(model)} />{/if}
    {#if model.waiting}<Notice tone="note" role="status"><p><Sentence text="{count(model.waiting.requests)} queued, because {model.waiting.reason}" /></p></Notice>{/if}
  {:else if offlineBatch}
    <Notice tone="note" role="status"><p>{name} is offline: no machine offers it now. The form returns the answers of earlier runs, and other rows get an error.</p></Notice>
  {/if}
  {#if model || isGone}
    {const { facts, adapter, projector, server }: Partial<ModelReport> = $derived(model ?? {})}
    <div class="columns">
      <div>
        {#if model}
          {#if model.trial || (model.trial === null && !model.split)}<Section title="Trial"><TrialReport {name} trial={model.trial} /></Section>{/if}
          {#if server?.command}<ServerSection {server} />{/if}
          <Section title="Replicas" hint={isSpeech ? '' : `${count(model.replicas.filter(isLoaded).length)} loaded; their number follows the requests${model.settings.keepLoaded ? `, with a minimum of ${minReplicasOf(model.settings)} if enough devices fit` : ''}`}>
            {#if model.replicas.length > 0}
              <ReplicaTable replicas={model.replicas} onaction={mayLoad ? act : undefined} />
            {:else if server}
              <p class="quiet">No server is ready.</p>
            {:else if isSpeech}
              <p class="quiet">Devices load this model for the transcriptions that they work on.</p>
            {:else}
              <p class="quiet">No device has this model yet. {model.stored ? 'The first request loads it.' : ''}</p>
            {/if}
          </Section>
        {/if}
        <!-- The form keeps its files and its run while the model goes offline and returns. -->
        {#if may('POST /v1/batches') && !isSpeech}
          {const kind = $derived((offlineBatch ? cardOf(offlineBatch) : model)?.kind ?? (facts ? kindOf(facts) : undefined))}
          {#if model || offlineBatch}{#key name}<TableForm model={name} {kind} />{/key}{/if}
          <BatchList bind:this={batchList} {names} />
        {/if}
        {#if model}
          {#if model.stored && !isSpeech}<FitSection {model} query={fitQuery} onload={mayLoad ? (device) => act('load', device) : undefined} />{/if}
          <Section title="From a program" hint="any OpenAI client">
            {#snippet controls()}{#if may('POST /api/keys')}<a href="/settings?tab=keys&create&model={encodeURIComponent(name)}">Create a key for this model</a>{/if}{/snippet}
            <RequestCode request={exampleRequest(name, model.kind ?? kindOf(model.facts))} />
          </Section>
        {/if}
      </div>
      {#if model}
        <div>
          {#if !server}<Section title="File">
            <dl>
              {#if facts}<div><dt>Kind</dt><dd>{kindOf(facts)} ({facts.architecture})</dd></div>{/if}
              {#if model.size !== UPSTREAM_SIZE}<div><dt>Size</dt><dd>{bytes(fileBytesOf(model))}{adapter ? `, with an adapter at scale ${adapter.scale}` : ''}{projector ? ', with a projector' : ''}</dd></div>{/if}
              <div><dt>Context</dt><dd>{model.isContextAssumed ? 'not reported' : counted(model.contextSize, 'token')}{facts?.contextLength ? `, trained for ${count(facts.contextLength)}` : ''}</dd></div>
              <div><dt>Source</dt><dd>{model.source ?? 'offered by agents'}</dd></div>
              {#if model.size !== UPSTREAM_SIZE}<div><dt>SHA-256</dt><dd><code>{shortHash(model.sha256)}</code> <CopyButton text={model.sha256} what="the hash" /></dd></div>{/if}
            </dl>
          </Section>{/if}
          <Section title="Settings"><SettingsForm {model} onfitquery={(query) => (fitQuery = query)} /></Section>
        </div>
      {/if}
    </div>
  {:else if !report.problem}
    <Skeleton label="The model is loading" />
  {/if}
</div>

<Confirm bind:this={removal} title="Remove {name}?" confirm="Remove the model" onconfirm={remove}>
  <p>The grid {model?.server ? 'stops its servers and deletes' : 'deletes its copy of the file and'} the model's settings. Running completions finish first.</p>
  {const batches = $derived(batchList?.unfinished() ?? [])}
  {#if batches.length > 0}<p><b>Still running: {batches.length === 1 ? 'the batch' : 'the batches'} {batches.join(', ')}.</b> The remaining requests for this model get no answer.</p>{/if}
</Confirm>

<style>
  [role='status'] :global(svg),
  code {
    margin-right: var(--sp-1);
  }
  .columns,
  .columns > div {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--sp-5);
    align-content: start;
  }
  dl div {
    display: flex;
    justify-content: space-between;
    gap: var(--sp-4);
    padding: 6px 0;
    border-bottom: 1px solid var(--line);
  }
  dt {
    flex: none;
    color: var(--ink-2);
  }
  dd {
    text-align: right;
  }
  @media (min-width: 1180px) {
    .columns {
      grid-template-columns: minmax(0, 1fr) 400px;
    }
  }
</style>
