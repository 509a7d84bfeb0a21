<script lang="ts">
  import type { ProblemJson } from '#contract/api/live.ts';

  import Notice from './Notice.svelte';
  import Sentence from './Sentence.svelte';

  /**
   * An error and its fix. With `again`, the page retries by itself, and the request id is left out: it changes with each attempt, which
   * would make a screen reader repeat the notice.
   */
  const { problem, title, again = false }: { problem: ProblemJson; title?: string | undefined; again?: boolean } = $props();
</script>

<Notice tone={again ? 'warn' : 'bad'} role={again ? 'status' : 'alert'}>
  {#if title}<p><b>{title}</b></p>{/if}
  <p><Sentence text={problem.message} isVerbatim /></p>
  {#if again}<p>This page retries automatically.</p>{:else if problem.fix}<p><Sentence text={problem.fix} /></p>{/if}
  <p class="code"><code>{problem.code}</code>{#if problem.requestId && !again}<span class="quiet">&nbsp;request <code>{problem.requestId}</code></span>{/if}</p>
</Notice>

<style>
  .code {
    margin-top: var(--sp-1);
    font-size: var(--fs-1);
  }
</style>
