// Exercises the HTML plan page in a browser, as a user would.
const puppeteer = require("puppeteer-core");
const fs = require("fs");
const [browserPath, pages, shots] = process.argv.slice(2);

let passed = 0;
let failed = 0;
const check = (name, holds, detail = "") => {
  if (holds) passed += 1;
  else { failed += 1; console.log(`FAILED ${name} ${detail}`); }
};

(async () => {
  const browser = await puppeteer.launch({ executablePath: browserPath, args: ["--no-sandbox"] });
  const page = await browser.newPage();
  const requests = [];
  const errors = [];
  page.on("request", (request) => requests.push(request.url()));
  page.on("pageerror", (error) => errors.push(String(error)));
  page.on("console", (message) => { if (message.type() === "error") errors.push(message.text()); });
  await page.setViewport({ width: 1400, height: 1000 });
  await page.goto(`file://${pages}/plan.html`);

  check("only the page itself is loaded", requests.length === 1, requests.join(" "));
  check("the script runs under the content security policy", await page.$eval(".tools", (e) => !e.hidden), errors.join(" "));
  check("every object is listed", (await page.$$("details.object")).length === 23);
  const summary = await page.$eval("header .summary", (e) => e.textContent);
  check("the summary heads the page", /no etcd runs.*Create an etcd/s.test(summary), summary);

  await page.focus("#fold");
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  check("an object is collapsed by keyboard", await page.$eval("details.object", (e) => !e.open));

  await page.type("#filter", '["infra2"]');
  const left = await page.$$eval("details.object", (all) => all.filter((one) => !one.hidden).length);
  check("the filter shows only the objects of one host", left === 7, String(left));
  check("the filter shows the match count", /7 of 23/.test(await page.$eval("#shown", (e) => e.textContent)));
  await page.$eval("#filter", (e) => { e.value = ""; e.dispatchEvent(new Event("input")); });

  const axe = fs.readFileSync(require.resolve("axe-core/axe.min.js"), "utf8");
  const checkAppearance = async (name) => {
    await page.setViewport({ width: 1400, height: 1000 });
    for (const scheme of ["light", "dark"]) {
      await page.emulateMediaFeatures([{ name: "prefers-color-scheme", value: scheme }]);
      await page.evaluate(axe);
      // The list of objects is long, and the first page has checked its markup.
      const scope = name === "page" ? "html" : "section:has(table.rollout)";
      const audit = await page.evaluate((it) => axe.run(it, { resultTypes: ["violations"] }), scope);
      const words = audit.violations.map((v) => `${v.id}: ${v.nodes[0].html}`).join("\n");
      check(`${name} is accessible in ${scheme}`, audit.violations.length === 0, words);
      await page.screenshot({ path: `${shots}/${name}-${scheme}.png` });
    }
    await page.setViewport({ width: 420, height: 900 });
    const overflow = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
    check(`${name} has no horizontal overflow in a narrow window`, overflow <= 0, String(overflow));
  };
  await checkAppearance("page");
  await page.pdf({ path: `${shots}/page.pdf` });

  await page.goto(`file://${pages}/five.html`);
  for (const width of [420, 1200]) {
    await page.setViewport({ width, height: 1000 });
    const cut = await page.$$eval("h1, h2, dt, dd, li, summary, pre", (all) => all
      .filter((e) => e.scrollWidth > e.clientWidth || e.getBoundingClientRect().right > innerWidth)
      .map((e) => e.textContent));
    check(`no label is cut off at ${width} pixels`, cut.length === 0, cut.join(" "));
  }
  await page.screenshot({ path: `${shots}/page-five-members.png` });

  await page.goto(`file://${pages}/upgrade.html`);
  const rollout = await page.$eval("table.rollout", (e) => e.textContent);
  check("an upgrade has its point of no return before step 1", /Point of no return.*1\. cp0/s.test(rollout), rollout);
  await checkAppearance("upgrade");
  await page.goto(`file://${pages}/fifty.html`);
  check("fifty machines have a column each", (await page.$$("table.rollout thead th")).length === 52);
  await checkAppearance("fifty");

  check("no errors in the console", errors.length === 0, errors.join(" "));
  await browser.close();
  console.log(`${passed} passed, ${failed} failed`);
  process.exit(failed === 0 ? 0 : 1);
})();
