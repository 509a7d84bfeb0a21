<script lang="ts">
  import type { JobDescription } from '#contract/api/job-description.ts';
  import type { JobSummary } from '#contract/api/live.ts';
  import { commandText } from '#contract/jobs/command-text.ts';
  import { callsText, jobFacts } from '#sdk/client/job-facts.ts';

  import { jobHref } from '../../app/links.ts';
  import CopyButton from '../../parts/CopyButton.svelte';
  import { shortHash } from '../../parts/format.ts';

  /** What the submitter typed: the command, its inputs, its environment and its limits. */
  const { description, summary }: { description: JobDescription; summary: JobSummary } = $props();
  const MAX_SHOWN = 20_000;
  const MODULES: Partial<Record<JobDescription['kind'], string>> = { wasm: 'WebAssembly module', process: 'Program', kernel: 'GPU kernel' };

  const module = $derived(MODULES[description.kind]);
  const text = $derived(commandText(module === undefined ? description.command : description.command.slice(1)).trimEnd());
  const facts = $derived(jobFacts(description, summary));
</script>

<section aria-label="What the job runs">
  <div class="command">
    {#if description.calls}
      <p>Runs {callsText(description.calls)}</p>
    {:else}
      <!-- svelte-ignore a11y_no_noninteractive_tabindex -- a scrolling region must be reachable by keyboard -->
      <pre role="region" aria-label="Command" tabindex="0">{#if description.kind === 'build'}<span>The build of an environment</span>{:else}{#if module}<span>{module} {shortHash(summary.module)}{' '}</span>{/if}{text.slice(0, MAX_SHOWN)}{text.length > MAX_SHOWN ? '…' : ''}{/if}</pre>
      {#if description.kind === 'command'}<CopyButton {text} what="the command" />{/if}
    {/if}
  </div>
  <dl class="flow">
    {#each facts as { label, text: fact } (label)}
      <div>
        <dt>{label}</dt>
        <dd>
          {fact.length > 500 ? `${fact.slice(0, 500)}…` : fact}
          {#if label === 'Environment' && summary.environment?.build}(<a href={jobHref(summary.environment.build)}>build</a>){/if}
        </dd>
      </div>
    {/each}
  </dl>
</section>

<style>
  section {
    background: var(--raise);
    border: 1px solid var(--line);
    border-radius: var(--r-2);
  }
  .command {
    display: flex;
    align-items: start;
    border-bottom: 1px solid var(--line);
  }
  .command > :global(button) {
    flex: none;
    padding: 13px var(--sp-4);
  }
  p {
    padding: var(--sp-3) var(--sp-4);
  }
  pre {
    flex: 1;
    min-width: 0;
    max-height: 9.4em;
    padding: var(--sp-3) var(--sp-4);
    overflow-y: auto;
    font: var(--fs-2) / 1.5 var(--font-mono);
    white-space: pre-wrap;
    outline-offset: -2px;
  }
  pre span,
  dt {
    color: var(--ink-3);
  }
  dl {
    gap: var(--sp-1) var(--sp-5);
    padding: 10px var(--sp-4);
    font-size: var(--fs-1);
  }
  dl div {
    display: flex;
    gap: var(--sp-2);
  }
  dt {
    flex: none;
  }
  @media (max-width: 640px) {
    dl {
      display: grid;
    }
    dt {
      width: 72px;
    }
  }
</style>
