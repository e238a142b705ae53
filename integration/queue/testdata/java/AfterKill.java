/** Continues the scenarios of BeforeKill after all servers have been killed and restarted. */
class AfterKill extends Scenario {
  public void acknowledgementsSurvive() throws Exception {
    awaitLag(4);
    join().drain("0:3 3:3 6-7:1");
    awaitLag(0);
  }

  public void resetSurvives() {
    join().drain("4-5:1");
  }
}
