<script lang="ts">
  import { onDestroy, untrack } from 'svelte';

  import type { JobDescription } from '#contract/api/job-description.ts';
  import type { JobSummary } from '#contract/api/live.ts';

  import { useSession } from '../../../app/context.ts';
  import { param } from '../../../app/query-params.ts';
  import { useQuery } from '../../../app/query.svelte.ts';
  import { acceptedOf } from '../../../charts/job-segments.ts';
  import { isTransient } from '../../../live/problem.ts';
  import Button from '../../../parts/Button.svelte';
  import FindField from '../../../parts/FindField.svelte';
  import { count, counted } from '../../../parts/format.ts';
  import Notice from '../../../parts/Notice.svelte';
  import Problem from '../../../parts/Problem.svelte';
  import Section from '../../../parts/Section.svelte';
  import Skeleton from '../../../parts/Skeleton.svelte';
  import Tabs from '../../../parts/Tabs.svelte';
  import { loaded } from '../loaded.svelte.ts';
  import ResultTable from '../table/ResultTable.svelte';
  import FileView from './FileView.svelte';
  import { EMPTY_INDEX, extendIndex, findOutputs } from './output-index.ts';
  import OutputList from './OutputList.svelte';
  import Pager from './Pager.svelte';

  /** The outputs of all shards of a finished job. Their names are loaded only as far as the page or the search needs. */
  interface Props {
    summary: JobSummary;
    description: JobDescription | null;
    selected: number;
    onchoose: (shard: number) => void;
  }
  const { summary, description, selected, onchoose }: Props = $props();
  const { http } = useSession();
  const TABS = [{ value: 'pictures', text: 'Pictures' }, { value: 'files', text: 'Files' }, { value: 'table', text: 'Table' }] as const;
  type View = (typeof TABS)[number]['value'];
  /** For a table the coordinator reads every result, so a job with more shards opens it only on request. */
  const MAX_TABLE_SHARDS = 20_000;
  const PAGE_SIZES = { pictures: 24, files: 20, table: 0 };
  const BROWSED_SHARDS = 5_000;
  const query = useQuery({ results: param.oneOf(['', 'pictures', 'files', 'table'], ''), tab: param.text(), match: param.text() });
  const find = $derived(query.current.match);

  let index = $state.raw(EMPTY_INDEX);
  /** Chosen from the first page, so that later pages do not change the view. */
  let opening = $state<View | null>(null);
  /** `tab=table` is the table of a job that is still running. */
  const linked = untrack(() => (query.current.tab === 'table' ? 'table' : null));
  const view = $derived(query.current.results || (linked ?? opening));
  const hasPictures = $derived(view === 'pictures' || index.outputs.some(({ isPicture }) => isPicture));
  const found = $derived(view === 'table' ? [] : findOutputs(index, find, view === 'pictures'));
  const otherFiles = $derived(view === 'pictures' && find !== '' ? findOutputs(index, find, false).length - found.length : 0);
  const size = $derived(PAGE_SIZES[view ?? 'files']);
  /** Another search or view starts at its first page. */
  let start = $derived((void [find, view], 0));
  const lacksMore = $derived(index.next !== null && (opening === null || (view !== 'table' && found.length <= start + size)));
  /** Without a search, a page that stays short does not read further shards until the user asks. */
  let browsedShards = $state(BROWSED_SHARDS);
  const needsMore = $derived(lacksMore && (find !== '' || start > 0 || (index.next ?? 0) < browsedShards));
  const isEmpty = $derived(index.next === null && index.outputs.length === 0 && index.unread.length === 0);
  const only = $derived(summary.shards === 1 && index.outputs.length === 1 ? index.outputs[0] : undefined);
  const missing = $derived(summary.shards - acceptedOf(summary.counts));

  let isClosed = false;
  onDestroy(() => (isClosed = true));
  const isWanted = (): boolean => !isClosed && needsMore;
  const loading = loaded(
    () => (needsMore ? JSON.stringify([find, view, start, browsedShards]) : null),
    async () => {
      while (isWanted()) {
        index = await extendIndex(index, (from, limit) => http.outputFiles(summary.id, from, limit), summary.hasMerge ? summary.shards - 1 : undefined);
        if (!isClosed) opening ??= defaultView();
      }
    },
  );

  /** The lines of a longer text would fill the table's first page. */
  const areShort = (outputs: typeof index.outputs): boolean => outputs.every(({ size }) => size <= 256);

  function defaultView(): View {
    const outputs = index.outputs.filter(({ path }) => path !== null);
    if (outputs.length > 1 && outputs.some(({ isPicture }) => isPicture)) return 'pictures';
    if (isEmpty || summary.shards === 1 || summary.hasMerge || summary.shards > MAX_TABLE_SHARDS) return 'files';
    const isSweep = description?.shards.per !== 'file' && description?.shards.per !== 'input';
    // The table of such a job has only its standard output.
    if (summary.hasChanges && outputs.length > 0) return isSweep && outputs.length < index.outputs.length ? 'table' : 'files';
    if (summary.hasOutputs !== true) return isSweep || (description?.kind === 'command' && areShort(index.outputs)) ? 'table' : 'files';
    // The table reads JSON and CSV files, or a shard's only file.
    const hasFields = outputs.some(({ name }) => /\.(jsonl?|[ct]sv)$/i.test(name)) || (areShort(outputs) && new Set(outputs.map(({ shard }) => shard)).size === outputs.length);
    return isSweep && hasFields ? 'table' : 'files';
  }
</script>

<Section title="Results" hint={missing > 0 ? `${counted(missing, 'shard')} of ${count(summary.shards)} ${missing === 1 ? 'has' : 'have'} no result` : ''}>
  <div class="stack">
    {#if loading.problem}<Problem problem={loading.problem} title="The outputs could not be listed." again={isTransient(loading.problem)} />{/if}
    {#if index.unread[0]}
      <Notice tone="warn"><p>The files of {counted(index.unread.length, 'shard')} are not listed. Shard {count(index.unread[0].shard)}: {index.unread[0].problem}.</p></Notice>
    {/if}
    {#if view === null}
      {#if !loading.problem}<Skeleton label="The results are loading" rows={3} />{/if}
    {:else}
      <Tabs label="Results" tabs={TABS.slice(hasPictures ? 0 : 1)} selected={view} onselect={(results) => query.set({ results })}>
        {#if view === 'table'}
          <ResultTable {summary} {selected} {onchoose} filesHref={index.outputs.some(({ path }) => path !== null) || summary.hasOutputs ? query.href({ results: 'files' }) : undefined} />
        {:else if isEmpty}
          <p class="quiet">{summary.hasOutputs ? 'No file matched the declared outputs.' : 'The job printed nothing, and it has no output files.'}</p>
        {:else if only && find === ''}
          <FileView job={summary.id} file={only} />
        {:else}
          <div class="toolbar">
            <FindField label="Find a file" value={find} onfind={(words) => query.set({ match: words })} />
            <p class="quiet" role="status">
              {counted(found.length, view === 'pictures' ? 'picture' : 'file')}{index.next === null ? '' : ` in the first ${count(index.next)} of ${counted(summary.shards, 'shard')}`}{needsMore && !loading.problem ? '; searching…' : ''}
            </p>
            {#if otherFiles > 0}<a href={query.href({ results: 'files' })}>and {counted(otherFiles, 'other file')}</a>{/if}
            {#if lacksMore && !needsMore}<Button onclick={() => (browsedShards = Infinity)}>Look in the other shards</Button>{/if}
          </div>
          {#if found.length > 0}<OutputList job={summary.id} files={found.slice(start, start + size)} isGallery={view === 'pictures'} {onchoose} />{/if}
          <Pager noun={view} {start} {size} total={found.length} isPartial={index.next !== null} onmove={(next) => (start = next)} />
        {/if}
      </Tabs>
    {/if}
  </div>
</Section>
