// The histories that the page offers. The browser checks compare each `verdict` with the checker's.

/**
 * @typedef {{ id: string, title: string, about: string, verdict: string, model?: string,
 *   text: string }} Example
 */

/** @type {Example[]} */
export const EXAMPLES = [
  {
    id: "overlap", title: "Overlapping writes", verdict: "kept",
    about: "Three clients share a register. One order explains every response.",
    text: `process,f,value,start,end
0,write,1,0.000,0.004
1,read,1,0.002,0.007
2,write,2,0.005,0.014
0,write,3,0.006,0.011
1,read,3,0.008,0.012
0,read,2,0.013,0.018
1,read,2,0.015,0.019
`,
  },
  {
    id: "stale-read", title: "A stale read", verdict: "broken",
    about: "A member is cut off, and answers with a value that was already replaced.",
    text: `{"synod_history":1,"spec":"register"}
{"t":0,"client":0,"type":"invoke","f":"write","value":1}
{"t":1000000,"client":2,"type":"invoke","f":"read"}
{"t":2000000,"client":0,"type":"ok"}
{"t":3000000,"client":2,"type":"ok","value":1}
{"t":4000000,"type":"fault","id":1,"what":"n3 is cut off"}
{"t":5000000,"client":0,"type":"invoke","f":"write","value":2}
{"t":6000000,"client":1,"type":"invoke","f":"read"}
{"t":7000000,"client":1,"type":"ok","value":2}
{"t":8000000,"client":2,"type":"invoke","f":"read"}
{"t":9000000,"client":0,"type":"ok"}
{"t":10000000,"client":2,"type":"ok","value":1}
{"t":11000000,"type":"fault end","id":1}
{"t":12000000,"client":1,"type":"invoke","f":"read"}
{"t":13000000,"client":1,"type":"ok","value":2}
`,
  },
  {
    id: "timeouts", title: "Nothing but timeouts", verdict: "unknown",
    about: "No request got a response, so the history proves nothing.",
    text: `{:process 0, :type :invoke, :f :write, :value 1}
{:process 1, :type :invoke, :f :read, :value nil}
{:process 0, :type :info, :f :write, :error :timeout}
{:process 2, :type :invoke, :f :write, :value 2}
{:process 1, :type :info, :f :read, :error :timeout}
{:process 2, :type :info, :f :write, :error :timeout}
`,
  },
  {
    id: "late-write", title: "A write that timed out", verdict: "kept",
    about: "The client gave up, and its write took effect much later.",
    text: `0 :invoke :write 1
0 :ok :write 1
1 :invoke :write 2
1 :info :write :timed-out
0 :invoke :read nil
0 :ok :read 1
2 :invoke :cas [1 3]
2 :ok :cas [1 3]
0 :invoke :read nil
0 :ok :read 2
`,
  },
  {
    id: "queue", title: "A jump in the queue", verdict: "broken",
    about: "A value leaves a queue before one that was enqueued earlier.",
    text: `process,f,value,start,end
0,enqueue,a,0.001,0.004
1,enqueue,b,0.002,0.005
2,dequeue,b,0.003,0.007
0,enqueue,c,0.006,0.009
1,dequeue,a,0.008,0.011
0,enqueue,d,0.010,0.013
2,dequeue,d,0.012,0.015
1,dequeue,c,0.016,0.018
`,
  },
  {
    id: "write-skew", title: "Write skew", verdict: "broken", model: "all",
    about: "Two doctors each see the other on call, and both leave. Snapshot isolation allows it.",
    text: `// 1 means on call. Each doctor leaves with a version of their own.
[alice:=1 bob:=1]
[alice==1 bob==1 alice:=2]
---
[alice==1 bob==1 bob:=3]
`,
  },
];
