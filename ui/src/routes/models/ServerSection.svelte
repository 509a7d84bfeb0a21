<script lang="ts">
  import type { ServerReport } from '#contract/inference/model-server.ts';

  import { jobHref } from '../../app/links.ts';
  import Notice from '../../parts/Notice.svelte';
  import Section from '../../parts/Section.svelte';
  import Sentence from '../../parts/Sentence.svelte';

  const { server }: { server: ServerReport } = $props();
</script>

<Section title="Server" hint="on port {server.port} of its sandbox">
  <div>
    <pre>{server.command}</pre>
    {#each server.jobs ?? [] as { id, state, reason } (id)}
      <p><a href={jobHref(id)}>Job {id.slice(0, 8)}</a> is {state}. {#if reason}<Sentence text={reason} isVerbatim />{/if}</p>
    {/each}
    {#if server.failure}
      {const { job, reason, log } = $derived(server.failure)}
      <Notice tone="bad" role="status">
        <p><Sentence text={reason} isVerbatim /> {#if job}<a href={jobHref(job)}>Job {job.slice(0, 8)}</a> has its log.{/if}</p>
      </Notice>
      {#if log}<pre>{log}</pre>{/if}
    {/if}
  </div>
</Section>

<style>
  div {
    display: grid;
    gap: var(--sp-3);
  }
  pre {
    margin: 0;
    padding: var(--sp-3);
    border: 1px solid var(--line);
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
</style>
