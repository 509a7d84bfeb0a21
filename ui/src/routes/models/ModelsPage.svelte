<script lang="ts">
  import { kindOf } from '#contract/inference/model-kind.ts';
  import type { ModelReport, PullReport } from '#contract/inference/models.ts';

  import { useMay, useSession } from '../../app/context.ts';
  import { modelHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Cell from '../../parts/Cell.svelte';
  import type { CsvColumns } from '../../parts/csv.ts';
  import CsvButton from '../../parts/CsvButton.svelte';
  import Empty from '../../parts/Empty.svelte';
  import FindField from '../../parts/FindField.svelte';
  import { bytes, count, counted, DASH, duration } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import { matchesSearch, noMatchText } from '../../parts/search.ts';
  import Skeleton from '../../parts/Skeleton.svelte';
  import BatchList from './BatchList.svelte';
  import { fileBytesOf, modelState, speedText } from './model-state.ts';
  import PullForm from './PullForm.svelte';
  import PullList from './PullList.svelte';
  import UploadForm from './UploadForm.svelte';

  const session = useSession();
  const may = useMay();
  const query = useQuery({ find: param.text(), pull: param.flag(), upload: param.flag() });
  const POLL_MS = 2_000;
  const list = usePolled(session.http.models, () => [], POLL_MS);
  let started = $state.raw<readonly PullReport[]>([]);
  let header: HTMLElement;

  const mayPull = $derived(may('POST /api/models/pull'));
  const models = $derived(list.value ?? []);
  const found = $derived(models.filter((m) => matchesSearch(query.current.find, [m.name, kindOf(m.facts), m.facts?.architecture, modelState(m).text, ...m.settings.aliases])));

  /** The grid reads the header only of a model that it stores. */
  const hasFacts = $derived(models.some(({ facts }) => facts !== null));
  const hasSpeed = $derived(models.some(({ speed }) => speed.samples > 0));
  const hasQueue = $derived(hasSpeed || models.some(({ queued }) => queued > 0));

  const COLUMNS: CsvColumns<ModelReport> = {
    model: (m) => m.name,
    state: (m) => modelState(m).text,
    kind: (m) => m.kind ?? (m.facts && kindOf(m.facts)),
    architecture: (m) => m.facts?.architecture,
    file_bytes: fileBytesOf,
    needs_bytes: (m) => m.needsBytes,
    context_tokens: (m) => (m.isContextAssumed ? null : m.contextSize),
    tokens_per_second: (m) => m.speed.tokensPerSecond,
    first_token_ms: (m) => m.speed.firstTokenMs,
    queued: (m) => m.queued,
    source: (m) => m.source,
    sha256: (m) => m.sha256,
  };

  function closeForm(): void {
    header.querySelector<HTMLElement>('[aria-expanded="true"]')?.focus();
    query.set({ pull: false, upload: false });
  }
  function onstarted(pull: PullReport): void {
    started = [...started, pull];
    closeForm();
  }
</script>

<div class="page">
  <header class="toolbar" bind:this={header}>
    <h1 tabindex="-1">Models</h1>
    {#if models.length > 0}<FindField label="Find a model" value={query.current.find} onfind={(find) => query.set({ find })} />{/if}
    <div class="end">
      {#if models.length > 0}<CsvButton name="models" columns={COLUMNS} rows={() => found} />{/if}
      {#if mayPull}<Button aria-expanded={query.current.upload} onclick={() => query.set({ pull: false, upload: !query.current.upload })}>Upload a model</Button>{/if}
      {#if mayPull}<Button look={query.current.pull || query.current.upload ? 'line' : 'solid'} aria-expanded={query.current.pull} onclick={() => query.set({ pull: !query.current.pull, upload: false })}>Pull a model</Button>{/if}
    </div>
  </header>

  {#if mayPull}
    {#if query.current.pull}<PullForm bases={models.filter((m) => m.stored && m.adapter === null).map((m) => m.name)} {onstarted} onclose={closeForm} />{/if}
    {#if query.current.upload}<UploadForm {onstarted} onclose={closeForm} />{/if}
    <PullList {started} {models} />
  {/if}

  {#if list.problem}<Problem problem={list.problem} title="The list of models could not be read." again />{/if}
  {#if list.value === null && !list.problem}
    <Skeleton label="The list of models is loading" rows={3} />
  {:else if found.length > 0}
    <table class="data-table stacked">
      <thead>
        <tr>
          <th scope="col">Model</th>
          <th scope="col" class="state">State</th>
          {#if hasFacts}<th scope="col" class="kind roomy">Kind</th>{/if}
          <th scope="col" class="n roomy">File</th>
          {#if hasFacts}<th scope="col" class="n roomy">Needs</th>{/if}
          <th scope="col" class="n roomy">Context</th>
          {#if hasFacts}<th scope="col" class="n roomy">Fits on</th>{/if}
          {#if hasSpeed}<th scope="col" class="n">Tokens/s</th><th scope="col" class="n">First token</th>{/if}
          {#if hasQueue}<th scope="col" class="n">Queued</th>{/if}
        </tr>
      </thead>
      <tbody>
        {#each found as model (`${model.name} ${model.sha256}`)}
          {const { kind, text } = $derived(modelState(model))}
          <tr>
            <td class="row-link"><a href={modelHref(model.name)}>{model.name}</a></td>
            <td data-label="State"><Cell {kind} />{text}</td>
            {#if hasFacts}<td class="roomy">{#if model.facts}{kindOf(model.facts)} <span>{model.facts.architecture}</span>{:else}{DASH}{/if}</td>{/if}
            <td class="n roomy">{model.server ? DASH : bytes(fileBytesOf(model))}</td>
            {#if hasFacts}<td class="n roomy">{bytes(model.needsBytes)}</td>{/if}
            <td class="n roomy">{model.isContextAssumed ? DASH : count(model.contextSize)}</td>
            {#if hasFacts}<td class="n roomy">{model.fitsOn.length === 0 && model.split?.stages ? `${model.split.stages.length} together` : model.stored ? counted(model.fitsOn.length, 'device') : DASH}</td>{/if}
            {#if hasSpeed}
              <td class="n" data-label="Tokens/s">{speedText(model.speed.tokensPerSecond)}</td>
              <td class="n" data-label="First token">{duration(model.speed.firstTokenMs)}</td>
            {/if}
            {#if hasQueue}<td class="n" data-label="Queued">{count(model.queued)}</td>{/if}
          </tr>
        {/each}
      </tbody>
    </table>
  {:else if models.length > 0}
    <p class="quiet" role="status">No model {noMatchText(query.current.find, null)}.</p>
  {:else if !list.problem && !query.current.pull && !query.current.upload && started.length === 0}
    <Empty title="No models yet" {session} commands={mayPull ? ['corpgrid models pull hf:OWNER/REPOSITORY --name my-model'] : []}>
      The grid stores one copy of each model. Devices with enough memory download it on the first request and serve it to any OpenAI client.
      {mayPull ? 'Pull or upload one above, or use a terminal:' : 'An administrator can add one.'}
    </Empty>
  {/if}
  {#if may('GET /v1/batches')}<BatchList />{/if}
</div>

<style>
  .state {
    width: 184px;
  }
  .kind {
    width: 160px;
  }
  th.n {
    width: 100px;
  }
  @media (max-width: 1200px) {
    .roomy {
      display: none;
    }
  }
</style>
